"""Keeps the listing of a WAL archive up to date with a number of requests that does not depend on the archive's size.

pgBackRest stores 4 GB of WAL in each directory, and on S3 each directory costs a request. Only the first reading lists them all.
"""

from __future__ import annotations

from array import array
from collections.abc import Iterable, Mapping

from actions.postgres.pgbackrest import Repository, Stanza

DIRECTORY_LENGTH = 16
"""A segment's directory is named by this many of its first characters."""
MAX_SEPARATE_LISTINGS = 16
"""With more directories to list, one process lists the whole archive."""


class ArchiveListing:
    """The files in the WAL archive of one repository."""

    def __init__(self, stanza: Stanza) -> None:
        self._stanza = stanza
        self._subject: object = None
        self._directories: dict[str, array[int]] = {}
        """For each directory, the least recently listed first: the number and the time of each segment, in turn."""

    async def read(self, repository: Repository, timeline: int, expected: Iterable[str]) -> dict[str, float]:
        """Return the complete segments and the history files, each with the time at which it was archived. Raises ActionError.

        These directories are listed again: the newest one of `timeline`, those of the `expected` segments, and one other in turn.
        """
        subject = repository.archive_id, repository.system_id, timeline
        if subject != self._subject:
            return await self._read_all(repository, subject)
        present, archived = await self._stanza.archive_root(repository)
        known = [name for name in self._directories if name in present]
        newest = sorted(name for name in known if name.startswith(f"{timeline:08X}"))[-1:]
        due = present.difference(known).union(newest) | present.intersection(name[:DIRECTORY_LENGTH] for name in expected)
        due.update([name for name in known if name not in due][:1])
        if len(due) > MAX_SEPARATE_LISTINGS:
            return await self._read_all(repository, subject)
        listed = {name: _packed(await self._stanza.archived(repository, name)) for name in sorted(due)}
        self._directories = {name: self._directories[name] for name in known if name not in due} | listed
        for name, numbers in self._directories.items():
            archived.update((f"{name}{number:08X}", float(time)) for number, time in zip(numbers[::2], numbers[1::2], strict=True))
        return archived

    async def _read_all(self, repository: Repository, subject: object) -> dict[str, float]:
        archived = await self._stanza.archived(repository)
        directories: dict[str, dict[str, float]] = {}
        for name, time in archived.items():
            if not name.endswith(".history"):
                directories.setdefault(name[:DIRECTORY_LENGTH], {})[name] = time
        self._directories = {name: _packed(segments) for name, segments in directories.items()}
        self._subject = subject
        return archived


def _packed(segments: Mapping[str, float]) -> array[int]:
    """Return the segments of one directory in a tenth of the memory of a dictionary."""
    return array("q", (value for name, time in segments.items() for value in (int(name[DIRECTORY_LENGTH:], 16), int(time))))
