"""Provider-independent logic for a DNS name that points to the leader: the desired records, the difference, and the epoch check.

A name has either address records or a CNAME record. A TXT record below it stores the epoch and node of the last update:
`_quorate.db.example.test TXT "7 pg1"`. Every change includes it and states the value that was read, so if the provider supports
compare-and-set, an old leader's change fails completely. Otherwise the record is read immediately before.
A partial change shows as a difference, and the next update completes it.
"""

from __future__ import annotations

import abc
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from ipaddress import ip_address
from typing import NamedTuple, TypeVar

from actions.base import ActionError, Guard
from actions.dns.options import DnsOptions, ZonedOptions, is_alias
from actions.endpoint import EndpointState, Leader, LeaderEndpoint, Overtaken

ZonedOptionsT = TypeVar("ZonedOptionsT", bound=ZonedOptions)

MARK = "_quorate"
"""The label of the name that holds the epoch."""


class RecordType(StrEnum):
    """The record types that quorate manages."""

    A = "A"
    AAAA = "AAAA"
    CNAME = "CNAME"
    TXT = "TXT"


TARGET_TYPES = (RecordType.A, RecordType.AAAA, RecordType.CNAME)


class Place(NamedTuple):
    """The key of a record set: the fully qualified name without the final dot, and the type."""

    name: str
    type: RecordType

    def __str__(self) -> str:
        return f"{self.name} {self.type}"


@dataclass(frozen=True, slots=True)
class Records:
    """The records of one record set. TXT values have no quotes, and host names no final dot."""

    values: frozenset[str]
    ttl: int
    """Seconds."""
    identities: tuple[str, ...] = field(default=(), compare=False)
    """Additional data that the provider needs to delete them: their IDs, or their health check and their exact spelling."""

    def __str__(self) -> str:
        return ", ".join(sorted(self.values))


Found = Mapping[Place, Records]
"""The record sets that a server has. A missing key means that there are no such records."""


@dataclass(frozen=True, slots=True)
class Change:
    """The replacement of a record set: the records that were read and the desired ones. None means no records."""

    place: Place
    before: Records | None
    after: Records | None


@dataclass(frozen=True, slots=True)
class ServerRecords:
    """One server's records. `problem` is the reason why it did not respond, or empty."""

    server: str
    found: Found
    problem: str = ""


class Contested(Exception):
    """The records changed after they were read, so nothing was updated. The text is the provider's message, if any."""


class DnsEndpoint(LeaderEndpoint[ZonedOptionsT]):
    """The base class of DNS providers, for one or more names in a zone. All methods raise ActionError, without secrets in the message."""

    def __init__(self, options: ZonedOptionsT) -> None:
        super().__init__(options)
        self._mark = Place(f"{MARK}.{options.full_names[0]}", RecordType.TXT)

    @property
    def name(self) -> str:
        return f"dns {self._options.full_names[0]} ({self._options.provider})"

    async def read_state(self, leader: Leader) -> EndpointState:
        wanted = self._wanted(leader)
        answers = await self.read_everywhere(tuple(wanted))
        epochs = [epoch for answer in answers if (epoch := epoch_in(answer.found.get(self._mark))) is not None]
        said = next((sentence for answer in answers if (sentence := _difference(answer, wanted))), "")
        return EndpointState(not said, max(epochs, default=None), said or f"{self.name} points to {leader.node}")

    async def update(self, leader: Leader, guard: Guard) -> None:
        wanted = self._wanted(leader)
        others = [place for name in self._options.full_names for kind in TARGET_TYPES if (place := Place(name, kind)) not in wanted]
        found = await self.read((*others, *wanted))
        self._refuse_older(leader, found)
        if self._mark in found or any(map(is_alias, self._options.addresses.values())):  # otherwise a CNAME may be a wildcard's
            wanted = {**dict.fromkeys(others), **wanted}  # deletions first, because a CNAME cannot share its name
        changes = tuple(Change(place, found.get(place), records) for place, records in wanted.items() if found.get(place) != records)
        if not changes:
            return
        if all(change.place != self._mark for change in changes):  # always include the epoch record, for the compare-and-set
            changes = (*changes, Change(self._mark, found[self._mark], wanted[self._mark]))
        guard.permit()
        try:
            await self.write(changes)
        except Contested as error:
            self._refuse_older(leader, await self.read((self._mark,)))
            raise ActionError(f"{self.name} changed after it was read: {str(error) or 'another client has just updated it'}") from None

    @abc.abstractmethod
    async def read(self, places: tuple[Place, ...]) -> Found:
        """Read the current records from the server that accepts updates."""

    async def read_everywhere(self, places: tuple[Place, ...]) -> tuple[ServerRecords, ...]:
        """Read the records that each server returns to clients. There is one answer if the provider propagates changes itself."""
        return (ServerRecords("", await self.read(places)),)

    @abc.abstractmethod
    async def write(self, changes: tuple[Change, ...]) -> None:
        """Apply the changes in order and atomically. Raises ConcurrentUpdate if it detects a change since the records were read."""

    def _wanted(self, leader: Leader) -> dict[Place, Records | None]:
        """Return the record sets that route clients to this leader. None means that the set must not exist."""
        addresses = addresses_of(self._options, leader)
        ttl = self._options.ttl
        wanted: dict[Place, Records | None] = {
            Place(name, kind): Records(values, ttl) if values else None
            for name in self._options.full_names
            for kind, values in addresses.items()
        }
        return {**wanted, self._mark: Records(frozenset({f"{leader.epoch} {leader.node}"}), ttl)}

    def _refuse_older(self, leader: Leader, found: Found) -> None:
        stands = found.get(self._mark)
        epoch = epoch_in(stands)
        if epoch is not None and epoch > leader.epoch:
            raise Overtaken(
                f"{self._mark.name} ({stands}) shows an update in epoch {epoch}, which is newer than epoch {leader.epoch}. If "
                "the group was bootstrapped again, delete that record"
            )


def addresses_of(options: DnsOptions, leader: Leader) -> dict[RecordType, frozenset[str]]:
    """Return the leader's targets by record type. Raises ActionError if none is configured and the node's address is a host name."""
    given = options.addresses.get(leader.node) or options.addresses.get(leader.site or "", ())
    if is_alias(given):
        return {RecordType.CNAME: frozenset(given)}
    try:
        parsed = [ip_address(each) for each in given or (leader.address,)]
    except ValueError:
        raise ActionError(f"the address of {leader.node} is a host name; list its IP address in `addresses`") from None
    by_version = ((RecordType.A, 4), (RecordType.AAAA, 6))
    return {kind: frozenset(str(each) for each in parsed if each.version == version) for kind, version in by_version}


def epoch_in(records: Records | None) -> int | None:
    """Return the highest epoch in the TXT records, or None if they contain none."""
    said = [re.match(r"([0-9]{1,18})(?: |$)", value, re.ASCII) for value in (() if records is None else records.values)]
    return max((int(matched[1]) for matched in said if matched), default=None)


def _difference(answer: ServerRecords, wanted: Mapping[Place, Records | None]) -> str:
    """Describe how one server's records differ from the desired ones, or return an empty string if they match."""
    where = f" at {answer.server}" if answer.server else ""
    if answer.problem:
        return answer.problem
    for place, records in wanted.items():
        found = answer.found.get(place)
        if found != records:
            ttl = f" with TTL {found.ttl} s" if found is not None and records is not None and found.values == records.values else ""
            return f"{place} is {found or 'missing'}{ttl}{where}, expected {records or 'no record'}"
    return ""


def grouped(pairs: Iterable[tuple[Place, str, int, str]]) -> Found:
    """Group individual records (key, value, TTL, provider ID) into record sets."""
    together: dict[Place, list[tuple[str, int, str]]] = {}
    for place, value, ttl, identity in pairs:
        together.setdefault(place, []).append((value, ttl, identity))
    return {
        place: Records(frozenset(value for value, _, _ in single), single[0][1], tuple(identity for _, _, identity in single if identity))
        for place, single in together.items()
    }


def normal(kind: RecordType, value: str) -> str:
    """Normalise a value for comparison: the shortest form of an address, a lower-case name without the final dot, or unquoted text."""
    if kind is RecordType.CNAME:
        return value.removesuffix(".").lower()
    return value.replace('" "', "").strip('"') if kind is RecordType.TXT else str(ip_address(value))


def as_written(kind: RecordType, records: Records) -> list[str]:
    """Return the values in zone file syntax."""
    form = {RecordType.TXT: '"{}"', RecordType.CNAME: "{}."}.get(kind, "{}")
    return [form.format(value) for value in sorted(records.values)]
