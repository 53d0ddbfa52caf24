"""Map replication connections to members by their application name. Only a member's acknowledgement counts.

A member's name is stored in no file of its data directory (actions/postgres/instance.py), so a copy of that data is never mistaken for the
member, regardless of who starts it.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass

from actions.postgres.instance import APPLICATION, slot_name, stream_name
from agent.configuration.section import NAME_PATTERN
from agent.decision.replication.durability import NO_STANDBY
from checks.postgres.facts import ReplicaFacts

UNKNOWN = "?"
"""The prefix of an application name that belongs to no member. It is not valid in a node name."""


@dataclass(frozen=True, slots=True)
class Streams:
    """The replication names of the members."""

    members: tuple[str, ...]

    def name_of(self, member: str) -> str:
        """Return the member's name in synchronous_standby_names. The sync set comes from the coordinator, so it is not used unchecked."""
        return stream_name(member if re.fullmatch(NAME_PATTERN, member) else NO_STANDBY)

    def member_of(self, name: str) -> str:
        """Return the member with this application name, or else the name prefixed with UNKNOWN. Postgres ignores case in these names."""
        known = (*self.members, NO_STANDBY)
        return next((member for member in known if self.name_of(member).casefold() == name.casefold()), f"{UNKNOWN}{name}")

    def impersonated(self, replicas: Iterable[ReplicaFacts]) -> tuple[str, ...]:
        """Return the members under whose names another client confirms WAL.

        A member uses its own slot or none, whereas a subscriber always has another. Two connections that agree in address and slot are the
        member's: Postgres has not yet noticed that the earlier one is dead.
        """
        origins: dict[str, set[tuple[str | None, str | None]]] = {}
        for replica in replicas:
            if replica.flushed_lsn is not None:
                origins.setdefault(self.member_of(replica.application_name), set()).add((replica.address, replica.slot))
        return tuple(
            member
            for member in sorted(origins.keys() & {*self.members})
            if len(origins[member]) > 1 or any(slot not in (None, slot_name(member)) for _, slot in origins[member])
        )

    def unexpected_replicas(self, replicas: Iterable[ReplicaFacts]) -> tuple[str, ...]:
        """Describe the replicas that are not members, and the members that are connected from two addresses at once."""
        addresses: dict[str, set[str]] = {}
        copying = {f"{APPLICATION} of {member}" for member in self.members}
        for replica in (replica for replica in replicas if replica.application_name not in copying):
            addresses.setdefault(self.member_of(replica.application_name), set()).add(replica.address or "this host")
        unknown = (f"{name[1:]} from {' and '.join(sorted(hosts))}" for name, hosts in addresses.items() if name.startswith(UNKNOWN))
        duplicates = (
            f"{name} from {' and '.join(sorted(hosts))}" for name, hosts in addresses.items() if name in self.members and len(hosts) > 1
        )
        return tuple(sorted((*unknown, *duplicates)))


def impostor_warning(members: tuple[str, ...]) -> str:
    if not members:
        return ""
    return (
        f"another replication client uses the application_name of {' and '.join(members)}, which therefore cannot be the synchronous "
        "standby. Find it in pg_stat_replication, and give it a name of its own"
    )
