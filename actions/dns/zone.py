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
from actions.endpoint import EndpointState, Leader, LeaderEndpoint, Superseded

ZonedOptionsT = TypeVar("ZonedOptionsT", bound=ZonedOptions)

EPOCH_LABEL = "_quorate"
"""The label of the name that holds the epoch."""


class RecordType(StrEnum):
    """The record types that quorate manages."""

    A = "A"
    AAAA = "AAAA"
    CNAME = "CNAME"
    TXT = "TXT"


TARGET_TYPES = (RecordType.A, RecordType.AAAA, RecordType.CNAME)

UNUSED_VALUES = {RecordType.A: "192.0.2.0", RecordType.AAAA: "100::", RecordType.CNAME: "quorate.invalid", RecordType.TXT: "access test"}
"""Values that no real record has, so that deleting them changes nothing."""


class RecordKey(NamedTuple):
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
    provider_ids: tuple[str, ...] = field(default=(), compare=False)
    """Additional data that the provider needs to delete them: their IDs, or their health check and their exact spelling."""

    def __str__(self) -> str:
        return ", ".join(sorted(self.values))


RecordSets = Mapping[RecordKey, Records]
"""The record sets that a server has. A missing key means that there are no such records."""


@dataclass(frozen=True, slots=True)
class Change:
    """The replacement of a record set: the records that were read and the desired ones. None means no records."""

    key: RecordKey
    before: Records | None
    after: Records | None


@dataclass(frozen=True, slots=True)
class ServerRecords:
    """One server's records. `problem` is the reason why it did not respond, or empty."""

    server: str
    records: RecordSets
    problem: str = ""


class ConcurrentUpdate(Exception):
    """The records changed after they were read, so nothing was updated. The text is the provider's message, if any."""


class DnsEndpoint(LeaderEndpoint[ZonedOptionsT]):
    """The base class of DNS providers, for one or more names in a zone. All methods raise ActionError, without secrets in the message."""

    def __init__(self, options: ZonedOptionsT) -> None:
        super().__init__(options)
        self._epoch_key = RecordKey(f"{EPOCH_LABEL}.{options.full_names[0]}", RecordType.TXT)

    @property
    def name(self) -> str:
        return f"dns {self._options.full_names[0]} ({self._options.provider})"

    async def read_state(self, leader: Leader) -> EndpointState:
        desired = self._desired_records(leader)
        answers = await self.read_everywhere(tuple(desired))
        epochs = [epoch for answer in answers if (epoch := parse_epoch(answer.records.get(self._epoch_key))) is not None]
        difference = next((sentence for answer in answers if (sentence := _difference(answer, desired))), "")
        return EndpointState(not difference, max(epochs, default=None), difference or f"{self.name} points to {leader.node}")

    async def update(self, leader: Leader, guard: Guard) -> None:
        desired = self._desired_records(leader)
        obsolete_keys = [key for name in self._options.full_names for kind in TARGET_TYPES if (key := RecordKey(name, kind)) not in desired]
        current = await self.read((*obsolete_keys, *desired))
        self._check_epoch(leader, current)
        if self._epoch_key in current or any(map(is_alias, self._options.addresses.values())):  # otherwise a CNAME may be a wildcard's
            desired = {**dict.fromkeys(obsolete_keys), **desired}  # deletions first, because a CNAME cannot share its name
        changes = tuple(Change(key, current.get(key), records) for key, records in desired.items() if current.get(key) != records)
        if not changes:
            return
        if all(change.key != self._epoch_key for change in changes):  # always include the epoch record, for the compare-and-set
            changes = (*changes, Change(self._epoch_key, current[self._epoch_key], desired[self._epoch_key]))
        guard.permit()
        try:
            await self.write(changes)
        except ConcurrentUpdate as error:
            self._check_epoch(leader, await self.read((self._epoch_key,)))
            raise ActionError(f"{self.name} changed after it was read: {str(error) or 'another client has just updated it'}") from None

    @abc.abstractmethod
    async def read(self, keys: tuple[RecordKey, ...]) -> RecordSets:
        """Read the current records from the server that accepts updates."""

    async def read_everywhere(self, keys: tuple[RecordKey, ...]) -> tuple[ServerRecords, ...]:
        """Read the records that each server returns to clients. There is one answer if the provider propagates changes itself."""
        return (ServerRecords("", await self.read(keys)),)

    @abc.abstractmethod
    async def write(self, changes: tuple[Change, ...]) -> None:
        """Apply the changes in order and atomically. Raises ConcurrentUpdate if it detects a change since the records were read."""

    def _unused_records(self, candidate: Leader) -> RecordSets:
        """Return records that do not exist, with the names and types that an update for `candidate` writes."""
        keys = (key for key, records in self._desired_records(candidate).items() if records is not None)
        return {key: Records(frozenset({UNUSED_VALUES[key.type]}), self._options.ttl) for key in keys}

    def _desired_records(self, leader: Leader) -> dict[RecordKey, Records | None]:
        """Return the record sets that route clients to this leader. None means that the set must not exist."""
        addresses = leader_addresses(self._options, leader)
        ttl = self._options.ttl
        desired: dict[RecordKey, Records | None] = {
            RecordKey(name, kind): Records(values, ttl) if values else None
            for name in self._options.full_names
            for kind, values in addresses.items()
        }
        return {**desired, self._epoch_key: Records(frozenset({f"{leader.epoch} {leader.node}"}), ttl)}

    def _check_epoch(self, leader: Leader, current: RecordSets) -> None:
        epoch_record = current.get(self._epoch_key)
        epoch = parse_epoch(epoch_record)
        if epoch is not None and epoch > leader.epoch:
            raise Superseded(
                f"{self._epoch_key.name} ({epoch_record}) shows an update in epoch {epoch}, which is newer than epoch {leader.epoch}. If "
                "the group was bootstrapped again, delete that record"
            )


def leader_addresses(options: DnsOptions, leader: Leader) -> dict[RecordType, frozenset[str]]:
    """Return the leader's targets by record type. Raises ActionError if none is configured and the node's address is a host name."""
    configured = options.addresses.get(leader.node) or options.addresses.get(leader.site or "", ())
    if is_alias(configured):
        return {RecordType.CNAME: frozenset(configured)}
    try:
        parsed = [ip_address(address) for address in configured or (leader.address,)]
    except ValueError:
        raise ActionError(f"the address of {leader.node} is a host name; list its IP address in `addresses`") from None
    by_version = ((RecordType.A, 4), (RecordType.AAAA, 6))
    return {kind: frozenset(str(address) for address in parsed if address.version == version) for kind, version in by_version}


def parse_epoch(records: Records | None) -> int | None:
    """Return the highest epoch in the TXT records, or None if they contain none."""
    matches = [re.match(r"([0-9]{1,18})(?: |$)", value, re.ASCII) for value in (() if records is None else records.values)]
    return max((int(match[1]) for match in matches if match), default=None)


def _difference(answer: ServerRecords, desired: Mapping[RecordKey, Records | None]) -> str:
    """Describe how one server's records differ from the desired ones, or return an empty string if they match."""
    where = f" at {answer.server}" if answer.server else ""
    if answer.problem:
        return answer.problem
    for key, records in desired.items():
        current = answer.records.get(key)
        if current != records:
            ttl = f" with TTL {current.ttl} s" if current is not None and records is not None and current.values == records.values else ""
            return f"{key} is {current or 'missing'}{ttl}{where}, expected {records or 'no record'}"
    return ""


def group_records(rows: Iterable[tuple[RecordKey, str, int, str]]) -> RecordSets:
    """Group individual records (key, value, TTL, provider ID) into record sets."""
    by_key: dict[RecordKey, list[tuple[str, int, str]]] = {}
    for key, value, ttl, provider_id in rows:
        by_key.setdefault(key, []).append((value, ttl, provider_id))
    return {
        key: Records(
            frozenset(value for value, _, _ in entries), entries[0][1], tuple(provider_id for _, _, provider_id in entries if provider_id)
        )
        for key, entries in by_key.items()
    }


def normalise_value(kind: RecordType, value: str) -> str:
    """Normalise a value for comparison: the shortest form of an address, a lower-case name without the final dot, or unquoted text."""
    if kind is RecordType.CNAME:
        return value.removesuffix(".").lower()
    return value.replace('" "', "").strip('"') if kind is RecordType.TXT else str(ip_address(value))


def zone_file_values(kind: RecordType, records: Records) -> list[str]:
    """Return the values in zone file syntax."""
    template = {RecordType.TXT: '"{}"', RecordType.CNAME: "{}."}.get(kind, "{}")
    return [template.format(value) for value in sorted(records.values)]
