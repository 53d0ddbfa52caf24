"""Provider-independent logic for a DNS name that points to the leader: the desired records, the difference, and the epoch check.

A name has either address records or a CNAME record. A TXT record below it stores the epoch and node of the last update:
`_quorate.db.example.test TXT "7 pg1"`. Every change includes it and states the value that was read, so if the provider supports
compare-and-set, an old leader's change fails completely. Otherwise the record is read immediately before.
A partial change shows as a difference, and the next update completes it.
"""

from __future__ import annotations

import abc
import asyncio
import re
from collections.abc import Sequence
from ipaddress import ip_address
from typing import ClassVar

from pydantic import BaseModel

from actions.base import ActionError, Guard
from actions.dns.name_servers import Answer, NameServer, NameServers, Reader, parse_name_servers, served_state
from actions.dns.options import DnsOptions, ZonedOptions, has_host_name
from actions.dns.records import (
    ADDRESS_TYPES,
    TARGET_TYPES,
    Change,
    DesiredSets,
    Listing,
    RecordKey,
    Records,
    RecordType,
    first_difference,
)
from actions.endpoint import EndpointState, Leader, LeaderEndpoint, RateLimited, Superseded
from agent.toolkit.text import as_suffix
from agent.toolkit.waiting import cancel_and_wait

EPOCH_LABEL = "_quorate"
"""The label of the name that holds the epoch."""
UNUSED_VALUES = {RecordType.A: "192.0.2.0", RecordType.AAAA: "100::", RecordType.CNAME: "quorate.invalid", RecordType.TXT: "access test"}
"""Values that no real record has, so that deleting them changes nothing."""
READS_PER_DISCOVERY = 30
"""The zone's name servers are looked up again after this many reads, which is about every 5 minutes."""
READS_PER_FAILED_DISCOVERY = 6


class ChangeRejected(Exception):
    """The provider has applied nothing, either because the records have changed or because the change is invalid. The text is its own."""


class NotReplaceable(ActionError):
    """A name has records that quorate leaves alone, and that prevent the update."""


class DnsName[OptionsT: BaseModel](LeaderEndpoint[OptionsT]):
    """A `dns` entry of any provider."""

    @abc.abstractmethod
    async def preview(self, members: Sequence[Leader]) -> list[str]:
        """Describe each change that taking the names over would make, apart from a change of leader. Changes nothing.

        The names would point to the member that last updated them, or else to the first one. Raises NotReplaceable and ActionError.
        """


class DnsEndpoint[ZonedOptionsT: ZonedOptions](DnsName[ZonedOptionsT]):
    """The base class of DNS providers, for one or more names in a zone. All methods raise ActionError, without secrets in the message."""

    compares_all_records: ClassVar[bool] = False
    """Whether `write` fails unless every set that it changes is still as it was read. An update then needs no read of its own."""

    def __init__(self, options: ZonedOptionsT, name_servers: tuple[str, ...] | None, reader: Reader | None = None) -> None:
        """Without `name_servers`, those of the zone are used."""
        super().__init__(options)
        self._epoch_key = RecordKey(f"{EPOCH_LABEL}.{options.full_names[0]}", RecordType.TXT)
        self._keys = (*(RecordKey(name, kind) for name in options.full_names for kind in TARGET_TYPES), self._epoch_key)
        self._name_servers = NameServers(options.zone, name_servers, reader)
        self._discovers = name_servers is None and self._name_servers.can_query
        self._reads_until_discovery = 0
        self._served_for: Leader | None = None
        """The leader that the name servers have returned for all names. Only the first is asked for then, because queries may be billed."""
        self._outdated: Listing | None = None
        """What the last `read_state` found, if it needs an update."""

    @property
    def name(self) -> str:
        return f"dns {self._options.full_names[0]} ({self._options.label})"

    # ------------------------------------------------------------------ for providers

    @abc.abstractmethod
    async def read(self, keys: tuple[RecordKey, ...]) -> Listing:
        """Read the current records from the server that accepts updates."""

    @abc.abstractmethod
    async def write(self, changes: tuple[Change, ...], current: Listing) -> None:
        """Apply the changes in order and atomically. May raise ChangeRejected."""

    async def unpublished_change(self) -> str:
        """Describe the last change if the provider reports that not all its servers have it yet."""
        return ""

    async def find_name_servers(self, port: int = 53) -> tuple[NameServer, ...]:
        """Return the servers in the zone's NS records. The address of one that is in the zone is read from the zone."""
        zone = self._options.zone
        listing = await self.read((RecordKey(zone, RecordType.NS),))
        try:
            servers = parse_name_servers(sorted(name for records in listing.records.values() for name in records.values), port)
        except ValueError:
            raise ActionError(f"{zone} has an invalid NS record") from None
        keys = tuple(RecordKey(each.host, kind) for each in servers if f".{each.host}".endswith(f".{zone}") for kind in ADDRESS_TYPES)
        glue = (await self.read(keys)).records if keys else {}
        addresses = {key.name: min(glue[key].values) for key in reversed(keys) if key in glue}
        return tuple(each._replace(host=addresses.get(each.host, each.host)) for each in servers)

    def target_records(self, leader: Leader) -> dict[RecordType, Records | None]:
        """Return the sets that each name has for this leader, and those whose absence the name servers must confirm."""
        targets = leader_addresses(self._options, leader)
        return {kind: Records(values, self._options.ttl) if values else None for kind, values in targets.items()}

    def state_at_name_servers(self, written: EndpointState, answers: tuple[Answer, ...], stored: DesiredSets) -> EndpointState:
        """Compare the answers with the stored records. A provider overrides this if its servers do not return what it has stored."""
        return served_state(written, answers, stored)

    def _unused_records(self, candidate: Leader) -> dict[RecordKey, Records]:
        """Return records that do not exist, with the names and types that an update for `candidate` writes."""
        keys = (key for key, records in self._desired_records(candidate).items() if records is not None)
        return {key: Records(frozenset({UNUSED_VALUES[key.type]}), self._options.ttl) for key in keys}

    # ------------------------------------------------------------------ reading

    async def read_state(self, leader: Leader) -> EndpointState:
        desired = self._desired_records(leader)
        names = self._options.full_names[:1] if self._served_for == leader else self._options.full_names
        keys = (*(RecordKey(name, kind) for name in names for kind in self.target_records(leader)), self._epoch_key)
        self._outdated = None
        asking = asyncio.create_task(self._name_servers.ask(keys))  # concurrently, because both can take seconds
        try:
            current = await self.read(self._keys)
            epoch = parse_epoch(current.records.get(self._epoch_key))
            if difference := first_difference(current.records, desired):
                self._outdated = current if self.compares_all_records else None
                self._served_for = None
                return EndpointState(is_current=False, epoch=epoch, sentence=difference)
            if change := await self.unpublished_change():
                return EndpointState(is_current=False, epoch=epoch, sentence=change, is_pending=True)
            answers = await (self._name_servers.ask(keys) if await self._discover() else asking)
        finally:
            await cancel_and_wait(asking)
        written = EndpointState(is_current=True, epoch=epoch, sentence=f"{self.name} points to {leader.node}")
        state = self.state_at_name_servers(written, answers, {key: current.records.get(key) for key in keys})
        self._served_for = leader if state.is_current else None
        return state

    async def _discover(self) -> bool:
        """Look up the zone's name servers if that is due, and return whether it was. After a failure, the known ones are kept."""
        self._reads_until_discovery -= 1
        if not self._discovers or self._reads_until_discovery > 0:
            return False
        known = self._name_servers.servers
        try:
            self._name_servers.servers = await self.find_name_servers()
            self._name_servers.discovery_error = ""
            self._reads_until_discovery = READS_PER_DISCOVERY
        except RateLimited:
            raise
        except ActionError as error:
            self._name_servers.discovery_error = str(error)
            self._reads_until_discovery = READS_PER_FAILED_DISCOVERY
        return not known or known != self._name_servers.servers

    # ------------------------------------------------------------------ updating

    async def update(self, leader: Leader, guard: Guard) -> None:
        current = self._outdated or await self.read(self._keys)
        self._outdated = None
        self._check_epoch(leader, current)
        changes = self._changes(leader, current)
        if not changes:
            return
        if all(change.key != self._epoch_key for change in changes):  # always include the epoch record, for the compare-and-set
            changes = (*changes, Change(self._epoch_key, current.records[self._epoch_key], self._desired_records(leader)[self._epoch_key]))
        guard.permit()
        try:
            await self.write(changes, current)
        except ChangeRejected as error:
            latest = await self.read(self._keys)
            self._check_epoch(leader, latest)
            if latest == current:
                raise ActionError(f"the update of {self._options.full_names[0]} was rejected{as_suffix(str(error))}") from None
            raise ActionError(f"{self.name} changed after it was read: {str(error) or 'another client has just updated it'}") from None

    async def preview(self, members: Sequence[Leader]) -> list[str]:
        current = await self.read(self._keys)
        marker = current.records.get(self._epoch_key)
        nodes = {value.partition(" ")[2] for value in marker.values} if marker else set()
        leader = next((member for member in members if member.node in nodes), members[0])
        return [str(change) for change in self._changes(leader, current) if change.key != self._epoch_key]

    def _changes(self, leader: Leader, current: Listing) -> tuple[Change, ...]:
        """Return the changes that point the names to the leader. Raises NotReplaceable."""
        desired = self._desired_records(leader)
        changes = tuple(Change(key, current.records.get(key), each) for key, each in desired.items() if current.records.get(key) != each)
        for key in (change.key for change in changes if change.after is not None):
            for other in current.foreign:
                if other.name == key.name and key.type in other.excludes:
                    raise NotReplaceable(
                        f"{key.name} cannot get its {key.type} record because it has {other.description}, which quorate leaves alone"
                    )
        return changes

    def _desired_records(self, leader: Leader) -> DesiredSets:
        """Return the record sets that route clients to this leader. Other types come first, because a CNAME cannot share its name."""
        names = self._options.full_names
        targets = {RecordKey(name, kind): records for name in names for kind, records in self.target_records(leader).items()}
        obsolete = dict.fromkeys(key for key in self._keys if key not in targets and key != self._epoch_key)
        return {**obsolete, **targets, self._epoch_key: Records(frozenset({f"{leader.epoch} {leader.node}"}), self._options.ttl)}

    def _check_epoch(self, leader: Leader, current: Listing) -> None:
        epoch_record = current.records.get(self._epoch_key)
        epoch = parse_epoch(epoch_record)
        if epoch is not None and epoch > leader.epoch:
            raise Superseded(
                f"{self._epoch_key.name} ({epoch_record}) shows an update in epoch {epoch}, which is newer than epoch {leader.epoch}. If "
                "the group was bootstrapped again, delete that record"
            )


def leader_addresses(options: DnsOptions, leader: Leader) -> dict[RecordType, frozenset[str]]:
    """Return the leader's targets by record type. Raises ActionError if none is configured and the node's address is a host name."""
    configured = options.addresses.get(leader.node) or options.addresses.get(leader.site or "", ())
    if has_host_name(configured):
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
