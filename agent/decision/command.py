"""What the core may ask for. A command is a value; group/commands/ has a runner for each; its outcome comes back in the next view.

Each command names its resource: one command at a time per resource. Commands carry all they need; nothing is looked up later.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from typing import ClassVar

from agent.decision.lease import CountedVote, Debt, LeaseRecord, Position, Promotion
from agent.decision.transaction import Entry


class Resource(StrEnum):
    """What a command changes, and a row of the rule table is about. Commands of different resources may run side by side."""

    LEASE = "lease"
    FAILSAFE = "failsafe"
    SERVICE = "service"
    SETTINGS = "settings"
    VOTE = "vote"
    INTENT = "intent"
    ROUTES = "routes"
    SIGNPOSTS = "signposts"
    HOOKS = "hooks"
    RECEIPT = "receipt"
    REMOTE = "remote"


@dataclass(frozen=True, slots=True)
class Command:
    """Base of all commands. `epoch` is the epoch it was decided in; an executor refuses it in a newer one."""

    resource: ClassVar[Resource]
    stored_as: ClassVar[str]
    """Its name in the journal, in records, events and metrics, which outlives a better one in the code."""
    epoch: int

    def __init_subclass__(cls, resource: Resource | None = None, stored_as: str = "") -> None:
        if resource is not None:  # `slots=True` makes each class a second time, from what the first one has
            cls.resource, cls.stored_as = resource, stored_as or cls.__name__


# ------------------------------------------------------------------ the lease


@dataclass(frozen=True, slots=True)
class FormGroup(Command, resource=Resource.LEASE):
    """Write the group's first lease, on the word of every member."""

    record: LeaseRecord
    words: tuple[CountedVote, ...]

    @property
    def is_first(self) -> bool:
        """False when the holder recreates a deleted key. `words` cannot tell: a lone member that adopts its primary has none."""
        return self.epoch == 0


@dataclass(frozen=True, slots=True)
class RenewLease(Command, resource=Resource.LEASE):
    """Renew the own lease, changing in the record what `record` says. `relock_over`: the entry, when the own session ended."""

    record: LeaseRecord
    relock_over: Entry | None = None


@dataclass(frozen=True, slots=True)
class VacateLease(Command, resource=Resource.LEASE):
    """Give the lease up; only after the service was proven not writable. `relock_over` as in RenewLease."""

    record: LeaseRecord
    relock_over: Entry | None = None


@dataclass(frozen=True, slots=True)
class TakeLease(Command, resource=Resource.LEASE):
    """Take the lease over from the record last seen, counting these votes."""

    record: LeaseRecord
    over: Entry
    votes: tuple[CountedVote, ...]


@dataclass(frozen=True, slots=True)
class AskPromises(Command, resource=Resource.FAILSAFE):
    """Ask every voter for a promise, so that the own lease lasts while no renewal can be committed.

    `wrote_to` and `awaits` tell them how the service stands, as `failsafe.Question` does.
    """

    wrote_to: Position | None = None
    awaits: tuple[str, ...] = ()


# ------------------------------------------------------------------ votes and words


@dataclass(frozen=True, slots=True)
class CastVote(Command, resource=Resource.VOTE):
    """Say what this node sees of the service in this epoch. `over_index`: the own vote's index last read (0: never voted)."""

    down: bool
    over_index: int
    evidence: str


class AgreeToForm(Command, resource=Resource.VOTE, stored_as="GiveWord"):
    """Before the first lease: promise that the service here is not writable and stays so without a lease."""


@dataclass(frozen=True, slots=True)
class WriteReceipt(Command, resource=Resource.RECEIPT):
    """Say that the service here is proven over for these debts. `over_index`: the own receipt's index last read (0: none)."""

    debts: tuple[Debt, ...]
    over_index: int


@dataclass(frozen=True, slots=True)
class FenceRemotely(Command, resource=Resource.REMOTE):
    """End the service of `node` from here, by the operator's own means: its lease is over and it is still seen to take writes."""

    node: str
    led_epoch: int


# ------------------------------------------------------------------ the service


@dataclass(frozen=True, slots=True)
class FenceService(Command, resource=Resource.SERVICE):
    """Make the service not writable at once: kill every process of it and see that none is left."""

    cause: str
    hands_over: bool = False
    """The holder then releases the lease for this cause, if another member can lead, instead of restarting the service."""


@dataclass(frozen=True, slots=True)
class StopService(Command, resource=Resource.SERVICE):
    """Stop the service cleanly (it flushes to its standbys), by force when that takes too long.

    `hurry`: at once, also where it could serve on while it writes what is dirty.
    """

    cause: str
    hurry: bool = False


class StartService(Command, resource=Resource.SERVICE):
    """Start the service read-only (sealed), following nobody yet."""


class StopReceiving(Command, resource=Resource.SERVICE):
    """Stop receiving from any older epoch and read the final position, valid for a choice in `epoch`."""


@dataclass(frozen=True, slots=True)
class FollowLeader(Command, resource=Resource.SERVICE):
    """Receive from `leader` as its standby in this epoch."""

    leader: str


class RejoinMode(StrEnum):
    """How a member whose history differs comes back."""

    REWIND = "rewind"
    COPY = "copy"


@dataclass(frozen=True, slots=True)
class RejoinService(Command, resource=Resource.SERVICE):
    """Bring a diverged member back as the leader's standby: by rewinding, or by a new base copy."""

    leader: str
    mode: RejoinMode


@dataclass(frozen=True, slots=True)
class PromoteService(Command, resource=Resource.SERVICE):
    """Make the service writable, under the lease of this epoch. The only command that does."""

    sync_names: tuple[str, ...] | None
    known_promotions: tuple[Promotion, ...]


class SealService(Command, resource=Resource.SERVICE):
    """Make sure that a restart of the service by anybody comes up read-only."""


class UnsealService(Command, resource=Resource.SERVICE):
    """In this node's own pause: have a restart of the service by anybody come up as it was."""


@dataclass(frozen=True, slots=True)
class SetSyncNames(Command, resource=Resource.SETTINGS):
    """Tell the writable service whose acknowledgement each commit waits for."""

    names: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class DisconnectClients(Command, resource=Resource.SETTINGS):
    """Close the client connections of a former primary that are older than `older_than_s`, so that pools reconnect to the leader."""

    older_than_s: float


# ------------------------------------------------------------------ what follows the leader


class RaiseVips(Command, resource=Resource.ROUTES, stored_as="RaiseRoutes"):
    """Have everything that follows the leader point here, under the lease of this epoch; not what answers elsewhere."""


class DropVips(Command, resource=Resource.ROUTES, stored_as="DropRoutes"):
    """Take off whatever points here. It goes before everything else on its resource, and is never stale: off is the safe state."""


class ProbeVips(Command, resource=Resource.ROUTES, stored_as="ProbeRoutes"):
    """Ask whether anything that follows the leader answers elsewhere. Changes nothing."""


class PointSignposts(Command, resource=Resource.SIGNPOSTS):
    """Begin to turn what sends clients to the leader from elsewhere (DNS) to this node, and keep it so. Waits for no provider."""


class RestSignposts(Command, resource=Resource.SIGNPOSTS):
    """Leave it alone, as it is: whoever leads next turns it."""


class HookRole(StrEnum):
    """What a node has become, as its hooks are told."""

    ELECTED = "elected"
    DEFEATED = "defeated"
    ERROR = "error"


@dataclass(frozen=True, slots=True)
class RunHooks(Command, resource=Resource.HOOKS):
    """Run the operator's commands for what this node has become in this epoch."""

    role: HookRole


# ------------------------------------------------------------------ operators


class IntentOutcome(StrEnum):
    """How an operator's intent ended."""

    DONE = "done"
    REFUSED = "refused"
    EXPIRED = "expired"


@dataclass(frozen=True, slots=True)
class FinishIntent(Command, resource=Resource.INTENT):
    """Record how an operator's intent ended and take it off the list."""

    identity: str
    index: int
    outcome: IntentOutcome
    sentence: str


# ------------------------------------------------------------------ how one ended


@dataclass(frozen=True, slots=True)
class Finished:
    """How one command ended, for whoever reports it."""

    command: Command
    ok: bool
    sentence: str
    duration_s: float
    error: Exception | None = None
