"""DNS record sets in a form that all providers share, and their comparison. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from ipaddress import ip_address
from typing import Any, NamedTuple

from actions.base import ActionError


class RecordType(StrEnum):
    """The record types that quorate reads."""

    A = "A"
    AAAA = "AAAA"
    CNAME = "CNAME"
    NS = "NS"
    TXT = "TXT"


ADDRESS_TYPES = (RecordType.A, RecordType.AAAA)
TARGET_TYPES = (*ADDRESS_TYPES, RecordType.CNAME)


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
    ttl: int | None
    """Seconds. None if the set has none of its own, or it does not matter."""
    settings: str = ""
    """A description of the provider's own properties that the configuration determines, such as `proxied`."""
    source: Any = field(default=None, compare=False)
    """The set as the provider's API returned it."""

    def __str__(self) -> str:
        return ", ".join(sorted(self.values)) + (f" ({self.settings})" if self.settings else "")


RecordSets = Mapping[RecordKey, Records]
"""The record sets that a server has. A missing key means that there are no such records."""
DesiredSets = Mapping[RecordKey, Records | None]
"""None means that the set must not exist."""


@dataclass(frozen=True, slots=True)
class ForeignSet:
    """A record set that quorate leaves alone, and the types that cannot be written at its name while it exists."""

    name: str
    description: str
    excludes: frozenset[RecordType]


@dataclass(frozen=True, slots=True)
class Listing:
    """The record sets that were asked for, and any others at their names that the provider has shown."""

    records: RecordSets
    foreign: tuple[ForeignSet, ...] = ()


@dataclass(frozen=True, slots=True)
class Change:
    """The replacement of a record set: the records that were read and the desired ones. None means no records."""

    key: RecordKey
    before: Records | None
    after: Records | None

    def __str__(self) -> str:
        before, after = (f"{each}{f' with TTL {each.ttl} s' if each and each.ttl else ''}" for each in (self.before, self.after))
        if self.before is None:
            return f"create {self.key} {after}"
        return f"delete {self.key} {before}" if self.after is None else f"change {self.key} from {before} to {after}"


def types_excluded_by(kind: str) -> frozenset[RecordType]:
    """Return the types that cannot be created at a name that has a set of this type. A CNAME record cannot share its name."""
    return frozenset(other for other in RecordType if RecordType.CNAME in (kind, other) or other == kind)


def first_difference(current: DesiredSets, desired: DesiredSets, server: str = "") -> str:
    """Describe how the records differ from the desired ones, or return an empty string if they match."""
    for key, records in desired.items():
        if (found := current.get(key)) != records:
            ttl = f" with TTL {found.ttl} s" if found and records and str(found) == str(records) else ""
            return f"{key} is {found or 'missing'}{ttl}{f' at {server}' if server else ''}, expected {records or 'no record'}"
    return ""


def normalise_name(name: str) -> str:
    return name.removesuffix(".").lower()


def normalise_value(kind: RecordType, value: str) -> str:
    """Normalise a value for comparison: the shortest form of an address, a lower-case name without the final dot, or unquoted text."""
    if kind in ADDRESS_TYPES:
        return str(ip_address(value))
    return value.replace('" "', "").strip('"') if kind is RecordType.TXT else normalise_name(value)


def zone_file_values(kind: RecordType, records: Records) -> list[str]:
    """Return the values in zone file syntax."""
    template = {RecordType.TXT: '"{}"', RecordType.CNAME: "{}."}.get(kind, "{}")
    return [template.format(value) for value in sorted(records.values)]


class Delegated(ActionError):
    """The name belongs to a delegated subdomain, so resolvers ignore its records in this zone."""
