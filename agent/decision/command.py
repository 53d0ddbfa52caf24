"""The commands that the rules can issue. Each is a value with a runner in group/commands/; its outcome appears in the next view.

Each command names a resource, and only one command per resource runs at a time. A command carries all its inputs.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from typing import TYPE_CHECKING, ClassVar

from agent.decision.lease import CountedVote, Debt, LeaseRecord, Position, Promotion
from agent.decision.transaction import Entry


class Resource(StrEnum):
    """The object that a command changes and a rule is about. Commands for different resources may run concurrently."""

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
    ORDER = "order"


class _Tagged:
    __slots__ = ()


@dataclass(frozen=True, slots=True)
class Command(_Tagged):
    """Base of all commands. `epoch` is the epoch it was decided in; an executor refuses it in a newer one."""

    resource: ClassVar[Resource]
    stored_as: ClassVar[str]
    """The command's name in the journal, decision records, events and metrics. It stays the same when the class is renamed."""
    epoch: int

    def __init_subclass__(cls, resource: Resource | None = None, stored_as: str = "") -> None:
        if resource is not None:  # `slots=True` creates each class a second time, without these arguments
            cls.resource = resource
            cls.stored_as = stored_as or cls.__name__


if TYPE_CHECKING:
    AnyCommand = Command
else:
    AnyCommand = _Tagged
"""The type of a stored field that holds a command. The codec reads the right subclass only if that type is not a dataclass."""


# ------------------------------------------------------------------ the lease


@dataclass(frozen=True, slots=True)
class BootstrapGroup(Command, resource=Resource.LEASE, stored_as="FormGroup"):
    """Bootstrap: write the group's first lease, based on every member's confirmation."""

    record: LeaseRecord
    confirmations: tuple[CountedVote, ...]

    @property
    def is_first_lease(self) -> bool:
        """Return whether this command writes the group's first lease, instead of recreating a lease key that was deleted.

        `confirmations` does not show this, because a single member that adopts its running primary has none.
        """
        return self.epoch == 0


@dataclass(frozen=True, slots=True)
class RenewLease(Command, resource=Resource.LEASE):
    """Renew this node's lease and write `record`. If this node's session has ended, `relock_entry` is the stored entry to lock again."""

    record: LeaseRecord
    relock_entry: Entry | None = None


@dataclass(frozen=True, slots=True)
class VacateLease(Command, resource=Resource.LEASE):
    """Release the lease, only after the service is proven not writable. `relock_entry` is as in RenewLease."""

    record: LeaseRecord
    relock_entry: Entry | None = None


@dataclass(frozen=True, slots=True)
class TakeLease(Command, resource=Resource.LEASE):
    """Take the lease over from the record last seen, counting these votes. `order`: the forced failover that this closes, if any."""

    record: LeaseRecord
    replaced_entry: Entry
    votes: tuple[CountedVote, ...]
    order: str = ""


@dataclass(frozen=True, slots=True)
class RecoverGroup(Command, resource=Resource.LEASE):
    """Replace the lease key as last seen, and close the recovery `order`. With `keeps_lease`, it continues this node's valid lease."""

    record: LeaseRecord
    replaced_entry: Entry | None
    order: str
    keeps_lease: bool


@dataclass(frozen=True, slots=True)
class RequestPromises(Command, resource=Resource.FAILSAFE, stored_as="AskPromises"):
    """Request a failsafe acknowledgement from every voter, to extend this node's lease while no renewal commits.

    `wrote_to`, `awaited_standbys` and `required` report the state of the primary to the voters; see `promise.PromiseRequest`.
    """

    wrote_to: Position | None = None
    awaited_standbys: tuple[str, ...] = ()
    required: Position | None = None


# ------------------------------------------------------------------ votes and confirmations


@dataclass(frozen=True, slots=True)
class CastVote(Command, resource=Resource.VOTE):
    """Vote on the primary's health in this epoch. `expected_index` is the index of this node's vote as last read, or 0 if it has none."""

    down: bool
    expected_index: int
    evidence: str


class ConfirmBootstrap(Command, resource=Resource.VOTE, stored_as="GiveWord"):
    """Confirm for bootstrap that the local service is not writable, and will stay so without a lease."""


@dataclass(frozen=True, slots=True)
class WriteReceipt(Command, resource=Resource.RECEIPT):
    """Confirm that the local service is fenced, which ends these waits. `expected_index` is that of the last confirmation, or 0."""

    debts: tuple[Debt, ...]
    expected_index: int


@dataclass(frozen=True, slots=True)
class FenceRemotely(Command, resource=Resource.REMOTE):
    """Fence `node` with the operator's configured method, because it still accepts writes after its lease expired."""

    node: str
    led_epoch: int


# ------------------------------------------------------------------ the service


@dataclass(frozen=True, slots=True)
class FenceService(Command, resource=Resource.SERVICE):
    """Make the service not writable at once: kill all its processes and verify that none is left."""

    cause: str
    releases_lease: bool = False
    """Whether the leader then releases the lease for this cause, if another member is eligible, instead of restarting the service."""
    position: Position | None = None
    """The position of a standby that is fenced in order to release the lease. It is saved here because a killed Redis reports none."""


class SuspendService(Command, resource=Resource.SERVICE):
    """Stop the primary's processes and disconnect its clients, so that it can continue later."""


class ContinueService(Command, resource=Resource.SERVICE):
    """Let the suspended primary run again, until the lease's new deadline."""


@dataclass(frozen=True, slots=True)
class StopService(Command, resource=Resource.SERVICE):
    """Stop the service cleanly, so that it flushes to its standbys, or by force if that takes too long.

    With `immediate`, it stops serving at once, even if it could keep serving while it writes dirty data. With `saves_data`, it writes its
    data set even if persistence is off. With `pauses_clients`, the proxies that can do so hold their clients until there is a new primary.
    With `successor`, the primary is demoted to a standby instead. That fails unless this member has received every write.
    """

    cause: str
    immediate: bool = False
    saves_data: bool = False
    pauses_clients: bool = False
    successor: str = ""


@dataclass(frozen=True, slots=True)
class StartService(Command, resource=Resource.SERVICE):
    """Start the service read-only (sealed), without an upstream. The options are those of `engines.contract.SupportsIsolatedStart`."""

    isolated: bool = False
    finish_recovery: bool = False


@dataclass(frozen=True, slots=True)
class StopReceiving(Command, resource=Resource.SERVICE):
    """Stop replicating from any earlier epoch and read the final position, which is valid for an election in `epoch`."""

    awaits_stream_end: bool = False
    """Whether the upstream is still sending its last WAL. Nothing is changed unless the stream ends soon."""


@dataclass(frozen=True, slots=True)
class FollowLeader(Command, resource=Resource.SERVICE):
    """Replicate from `leader` as its standby in this epoch. In a switchover, that may be the leader's successor."""

    leader: str


@dataclass(frozen=True, slots=True)
class FetchWal(Command, resource=Resource.SERVICE):
    """Before a promotion, replicate from the standby `source` until `lsn` has been received, for a short time at most."""

    source: str
    lsn: int


@dataclass(frozen=True, slots=True)
class PreparePromotion(Command, resource=Resource.SERVICE):
    """Give a standby the slots and `sync_names` that its promotion will need, or undo that with None. The standby stays read-only."""

    sync_names: tuple[str, ...] | None


class RejoinMode(StrEnum):
    """The method by which a diverged member becomes a standby again."""

    REWIND = "rewind"
    COPY = "copy"
    """A full copy. The old data is removed only when the copy is complete."""
    REPLACE = "replace"
    """A full copy after the old data has been deleted, for lack of space. Only an operator asks for it."""


@dataclass(frozen=True, slots=True)
class RejoinService(Command, resource=Resource.SERVICE):
    """Make a diverged member a standby of the leader, by a rewind or from a new base backup. `order`: the `reinit` that asks for it."""

    leader: str
    mode: RejoinMode
    order: str = ""
    keeps_files: bool = False
    """Whether to move the old files aside first, because they may have the only copy of some writes."""


@dataclass(frozen=True, slots=True)
class PromoteService(Command, resource=Resource.SERVICE):
    """Make the service writable under the lease of this epoch. No other command makes it writable."""

    sync_names: tuple[str, ...] | None
    known_promotions: tuple[Promotion, ...]
    may_start_alone: bool = False
    """Whether the first commits may be acknowledged without `sync_names`, because no guarantee depends on them."""


class SealService(Command, resource=Resource.SERVICE):
    """Make the service start read-only, no matter who restarts it."""


class UnsealService(Command, resource=Resource.SERVICE):
    """While this leader is paused, let the service keep its role across a manual restart."""


@dataclass(frozen=True, slots=True)
class SetSyncNames(Command, resource=Resource.SETTINGS):
    """Set the primary's synchronous standbys."""

    names: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class DisconnectClients(Command, resource=Resource.SETTINGS):
    """Close the client connections of a former primary that are older than `older_than_s`, so that pools reconnect to the leader."""

    older_than_s: float
    is_final: bool = True
    """False while a route is not right yet, so that clients may come back."""


# ------------------------------------------------------------------ client routing and hooks


class AssignVips(Command, resource=Resource.ROUTES, stored_as="RaiseRoutes"):
    """Assign the VIPs to this node under the lease of this epoch, except any for which another host answers."""


class RemoveVips(Command, resource=Resource.ROUTES, stored_as="DropRoutes"):
    """Remove all VIPs from this node. It precedes other commands on its resource and is never stale, because removal is safe."""


class ProbeVips(Command, resource=Resource.ROUTES, stored_as="ProbeRoutes"):
    """Check whether another host answers for any VIP. Changes nothing."""


class PointEndpoints(Command, resource=Resource.SIGNPOSTS, stored_as="PointSignposts"):
    """Start pointing DNS records and proxies at this node, and keep them there. Does not wait for any provider."""


class StopPointingEndpoints(Command, resource=Resource.SIGNPOSTS, stored_as="RestSignposts"):
    """Stop maintaining DNS records and proxies and leave them unchanged; the next leader updates them."""


class HookRole(StrEnum):
    """The role change that is reported to a node's hooks."""

    ELECTED = "elected"
    DEFEATED = "defeated"
    ERROR = "error"


@dataclass(frozen=True, slots=True)
class RunHooks(Command, resource=Resource.HOOKS):
    """Run the configured hooks for this node's new role in this epoch."""

    role: HookRole


# ------------------------------------------------------------------ operator requests and orders


class IntentOutcome(StrEnum):
    """The result of an operator's request."""

    DONE = "done"
    REFUSED = "refused"
    EXPIRED = "expired"


@dataclass(frozen=True, slots=True)
class FinishIntent(Command, resource=Resource.INTENT):
    """Record the result of an operator's request and close it."""

    identity: str
    index: int
    outcome: IntentOutcome
    sentence: str


@dataclass(frozen=True, slots=True)
class ConsentToRecovery(Command, resource=Resource.ORDER):
    """Accept this coordinator, drop any lease that this node holds unless `keeps_lease` is set, and publish the consent."""

    order: str
    keeps_lease: bool


@dataclass(frozen=True, slots=True)
class MoveToSite(Command, resource=Resource.LEASE):
    """Drop any lease that this node holds, and use the coordinator of this site from now on."""

    site: str


@dataclass(frozen=True, slots=True)
class FinishOrder(Command, resource=Resource.ORDER):
    """Record the result of an order and close it."""

    order: str
    outcome: IntentOutcome
    sentence: str


# ------------------------------------------------------------------ results


@dataclass(frozen=True, slots=True)
class CommandResult:
    """The result of one command, for reporting."""

    command: Command
    ok: bool
    sentence: str
    duration_s: float
    error: Exception | None = None
