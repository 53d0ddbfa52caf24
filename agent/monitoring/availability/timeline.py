"""The spans of one subject by column. A report reads up to 200,000 spans, and an object for each would take most of its time. Pure."""

from __future__ import annotations

import struct
import zlib
from bisect import bisect_left, bisect_right
from collections.abc import Iterable
from itertools import accumulate
from operator import mul
from typing import Any, NamedTuple

from pydantic_core import from_json, to_json

from agent.monitoring.availability.spans import Span, clip, with_joined_outages

MAX_UNPACKED_BYTES = 8 << 20
_COUNT = struct.Struct("<I")
_NUMERIC_FIELDS = Span._fields.index("cause")


class Timeline(NamedTuple):
    """A list for each field of `Span`. The spans are ordered by their start, and overlap only if the clock was set back."""

    starts_ms: list[int]
    ends_ms: list[int]
    healthy_ms: list[int]
    degraded_ms: list[int]
    unhealthy_ms: list[int]
    unknown_ms: list[int]
    maintenance_ms: list[int]
    outages: list[int]
    causes: list[str]
    notes: list[str]

    @classmethod
    def of(cls, ordered: Iterable[Span] = ()) -> Timeline:
        return cls._make(list(map(list, zip(*ordered, strict=True))) or ([] for _ in cls._fields))

    def spans(self, part: slice = slice(None)) -> list[Span]:
        return list(map(Span._make, zip(*[column[part] for column in self], strict=True)))

    def _replace_part(self, part: slice, spans: Iterable[Span]) -> None:
        columns: tuple[list[Any], ...] = self
        for column, values in zip(columns, tuple(zip(*spans, strict=True)) or ((),) * len(self), strict=True):
            column[part] = values

    def add(self, spans: Iterable[Span]) -> None:
        """Add spans. Each replaces any that starts at the same time."""
        if new := {span.start_ms: span for span in spans}:
            part = slice(bisect_left(self.starts_ms, min(new)), None)
            old = {span.start_ms: span for span in self.spans(part)}
            self._replace_part(part, sorted((old | new).values()))

    def clip(self, start_ms: int, end_ms: int) -> None:
        """Keep only what lies in a period."""
        reaches_ms = list(accumulate(self.ends_ms, max)) if self.ends_ms != sorted(self.ends_ms) else self.ends_ms
        first_overlapping = bisect_right(reaches_ms, start_ms)
        first_late = bisect_right(reaches_ms, end_ms)
        first_inside = min(bisect_left(self.starts_ms, start_ms), first_late)
        late = (slice(first_late, bisect_left(self.starts_ms, end_ms)), slice(first_late, None))
        early = (slice(first_overlapping, first_inside), slice(first_inside))
        for kept, replaced in (late, early):
            if self.starts_ms[replaced]:
                self._replace_part(replaced, [clip(span, start_ms, end_ms) for span in self.spans(kept) if span.end_ms > start_ms])

    def join_outages(self) -> None:
        """Apply `with_joined_outages`, which rarely has anything to do."""
        if any(map(mul, self.outages, self.outages[1:], strict=False)):
            self._replace_part(slice(None), with_joined_outages(self.spans()))

    def pack(self) -> bytes:
        """Encode the number of spans, each numeric column as 64-bit integers, and the two columns of text as JSON, all compressed."""
        count = len(self.starts_ms)
        columns = (struct.pack(f"<{count}q", *column) for column in self[:_NUMERIC_FIELDS])
        return zlib.compress(b"".join((_COUNT.pack(count), *columns, to_json((self.causes, self.notes)))))

    @classmethod
    def unpack(cls, packed: bytes) -> Timeline:
        """Decode the result of `pack`. Raises ValueError if it is damaged, which the checksum of zlib detects."""
        decompressor = zlib.decompressobj()
        try:
            data = decompressor.decompress(packed, MAX_UNPACKED_BYTES)
        except zlib.error as error:
            raise ValueError(str(error)) from None
        if not decompressor.eof:
            raise ValueError("the packed spans are incomplete")
        column = struct.Struct(f"<{_COUNT.unpack_from(data)[0]}q")
        numeric = [list(column.unpack_from(data, _COUNT.size + index * column.size)) for index in range(_NUMERIC_FIELDS)]
        return cls._make([*numeric, *from_json(data[_COUNT.size + _NUMERIC_FIELDS * column.size :])])
