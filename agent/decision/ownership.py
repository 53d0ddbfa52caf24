"""Whether an agent belongs to the installation that owns a group. Pure. docs/protocol.md gives the reasons."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from enum import Enum, auto

from agent.decision.election.quorum import FRESH_PERIODS

ABANDONED_AFTER_S = 60.0
"""How long the owner's agents must be silent before an agent with their peer key, and none of their addresses, may succeed them."""
SIGNS_OF_LIFE = 2
"""How many new heartbeats show that an agent runs. One is not enough, because its last heartbeat may arrive late."""
MAX_KEYS = 4


class Standing(Enum):
    """The verdict on an agent."""

    CONFIRMED = auto()
    """It belongs to the owner. It saves the owner's ID, and publishes its credential."""
    TOLERATED = auto()
    """Nothing speaks against it. It takes part, but is no evidence for another agent, and yields to the owner's."""
    NAME_IN_DOUBT = auto()
    OWNER_IN_DOUBT = auto()
    """It is watching whether the earlier agent of its name, or any agent of the owner, still runs."""
    NAME_IN_USE = auto()
    FOREIGN = auto()

    @property
    def is_admitted(self) -> bool:
        return self in (Standing.CONFIRMED, Standing.TOLERATED)

    @property
    def is_refused(self) -> bool:
        return self in (Standing.NAME_IN_USE, Standing.FOREIGN)


@dataclass(frozen=True, slots=True)
class Credential:
    """Describes an agent's installation. A confirmed agent publishes it in its heartbeat."""

    owner: str
    """The installation's random ID, or "" if the agent has none."""
    place: str
    """The digest of this node's name and addresses."""
    places: tuple[str, ...]
    """The same for every node of the group in its configuration."""
    keys: tuple[str, ...] = ()
    """The fingerprints of its peer keys."""

    def shares_a_key(self, other: Credential) -> bool:
        return not set(self.keys).isdisjoint(other.keys)

    def agrees_on_keys(self, other: Credential) -> bool:
        return self.shares_a_key(other) or not (self.keys or other.keys)


@dataclass(frozen=True, slots=True)
class Applicant:
    """What an agent knows about itself."""

    node: str
    nodes: frozenset[str]
    credential: Credential
    has_used_store: bool = False
    """Its state directory shows that it took part in the group in this very coordinator, before this run."""
    owns_its_name: bool = False
    """The heartbeat under its name is taken to be from its own host, as when the watchdog there guards a lease of the group."""
    is_settled_leader: bool = False
    """It has led the group for a whole `ttl`, and no name is used twice."""
    has_own_primary: bool = False
    """Its server is a primary that no agent has promoted."""


@dataclass(frozen=True, slots=True)
class Evidence:
    """What one read of a group's keys shows."""

    recorded_owner: str = ""
    voters: frozenset[str] = frozenset()
    """Empty if there is no readable lease."""
    credentials: Mapping[str, Credential | None] = field(default_factory=dict)
    """For each node with a heartbeat that another process wrote, its credential."""

    @property
    def owners(self) -> frozenset[str]:
        """The recorded ID or, as in an emptied coordinator or a standby site, those that the heartbeats carry."""
        published = (credential.owner for credential in self.credentials.values() if credential is not None)
        return frozenset((self.recorded_owner,) if self.recorded_owner else published)

    @property
    def of_owner(self) -> Mapping[str, Credential]:
        """The credentials of the owner's agents."""
        owners = self.owners
        return {node: entry for node, entry in self.credentials.items() if entry is not None and entry.owner in owners}

    @property
    def current(self) -> tuple[Credential, ...]:
        """The same without those of removed nodes, whose addresses may have been reused."""
        of_owner = self.of_owner
        return tuple(entry for node, entry in of_owner.items() if node in self.voters) or tuple(of_owner.values())


@dataclass(frozen=True, slots=True)
class Watch:
    """What an agent has seen in one coordinator since it started."""

    standing: Standing | None = None
    watched_s: float = 0.0
    owner_beats: int = 0
    namesake_beats: int = 0
    precedes_owner: bool = False
    """It was admitted while the group had no owner."""


def place_of(node: str, address: str, api: str) -> str:
    return hashlib.blake2s(f"{node} {address} {api}".lower().encode(), digest_size=5).hexdigest()


def fingerprints_of(keys: Iterable[bytes]) -> tuple[str, ...]:
    return tuple(hashlib.blake2s(key, digest_size=6, person=b"owner").hexdigest() for key in keys)[:MAX_KEYS]


def advance(watch: Watch, applicant: Applicant, evidence: Evidence, beating: frozenset[str], elapsed_s: float, renew_s: float) -> Watch:
    """Return the watch, with its verdict, after a read. `beating` are the nodes whose heartbeats have changed since the last one."""
    is_namesake_beating = applicant.node in beating and _has_namesake(watch, applicant, evidence)
    watch = replace(
        watch,
        watched_s=watch.watched_s + min(elapsed_s, renew_s),  # no agent can give a sign of life while the coordinator is down
        owner_beats=watch.owner_beats + bool(beating & evidence.of_owner.keys()),
        namesake_beats=watch.namesake_beats + is_namesake_beating,
    )
    standing = _kinship(watch, applicant, evidence)
    if standing.is_admitted and watch.namesake_beats >= SIGNS_OF_LIFE:
        standing = Standing.NAME_IN_USE
    elif standing.is_admitted and _has_namesake(watch, applicant, evidence) and _is_too_early(watch, renew_s):
        standing = Standing.NAME_IN_DOUBT
    elif standing is Standing.TOLERATED and applicant.is_settled_leader and evidence.recorded_owner:
        standing = Standing.CONFIRMED
    return replace(watch, standing=standing, precedes_owner=watch.precedes_owner or (standing.is_admitted and not evidence.owners))


def owner_to_adopt(applicant: Applicant, evidence: Evidence) -> str:
    """Return the ID that a confirmed agent has from now on."""
    kin = (entry.owner for entry in evidence.current if _is_kin(applicant.credential, entry))
    return evidence.recorded_owner or applicant.credential.owner or next(kin, "")


def _kinship(watch: Watch, applicant: Applicant, evidence: Evidence) -> Standing:
    """Return the verdict that applies unless another agent has the applicant's name."""
    own = applicant.credential
    current = evidence.current
    if own.owner in evidence.owners or any(_is_kin(own, entry) for entry in current):
        return Standing.CONFIRMED
    if _is_veteran(watch, applicant, evidence) or any(own.place in entry.places for entry in current):
        return Standing.TOLERATED
    if not current:
        return _without_credentials(watch, applicant, evidence)
    if watch.owner_beats >= SIGNS_OF_LIFE or applicant.has_own_primary or not any(map(own.agrees_on_keys, current)):
        return Standing.FOREIGN
    return Standing.TOLERATED if watch.watched_s >= ABANDONED_AFTER_S or _is_admitted(watch) else Standing.OWNER_IN_DOUBT


def _without_credentials(watch: Watch, applicant: Applicant, evidence: Evidence) -> Standing:
    """Judge by the names alone. A refusal stands, because the loss of the coordinator must not give the group to a waiting agent."""
    if watch.standing is Standing.FOREIGN or (evidence.voters and evidence.voters.isdisjoint(applicant.nodes)):
        return Standing.FOREIGN
    return Standing.CONFIRMED if applicant.credential.owner and not evidence.owners and not evidence.voters else Standing.TOLERATED


def _is_kin(own: Credential, other: Credential) -> bool:
    return own.agrees_on_keys(other) and not set(own.places).isdisjoint(other.places)


def _is_veteran(watch: Watch, applicant: Applicant, evidence: Evidence) -> bool:
    return (applicant.has_used_store or watch.precedes_owner) and applicant.node in (evidence.voters or evidence.credentials)


def _has_namesake(watch: Watch, applicant: Applicant, evidence: Evidence) -> bool:
    """Return whether the heartbeat under the applicant's name may be that of another host, rather than of its own previous run."""
    if applicant.node not in evidence.credentials or applicant.owns_its_name:
        return False
    own = applicant.credential
    is_known = own.owner in evidence.owners or applicant.has_used_store
    other = evidence.of_owner.get(applicant.node)
    if other is None:
        return not is_known and not _is_admitted(watch)
    return other.place != own.place or not (is_known or own.shares_a_key(other))


def _is_admitted(watch: Watch) -> bool:
    return watch.standing is not None and watch.standing.is_admitted


def _is_too_early(watch: Watch, renew_s: float) -> bool:
    return not _is_admitted(watch) and watch.watched_s < FRESH_PERIODS * renew_s
