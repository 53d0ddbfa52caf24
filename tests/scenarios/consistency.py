"""Reject views that cannot occur, so that no scenario tests an impossible state.

Each check yields one message for each rule that the view breaks.
"""

from collections.abc import Callable, Iterator

from agent.decision.command import FenceService, FollowLeader
from agent.decision.lease import LeaseState
from agent.decision.view import ServiceState, View
from agent.toolkit.instant import Instant

RUNNING_STATES = (ServiceState.STANDBY, ServiceState.PRIMARY)


def inconsistencies(view: View, now: Instant) -> list[str]:
    """Return a message for everything in the view that is impossible at `now`."""
    return [sentence for check in _CHECKS for sentence in check(view, now)]


def _lease(view: View, _: Instant) -> Iterator[str]:
    lease = view.lease
    record = view.lease.record
    if record is not None and (not lease.exists or lease.entry is None or lease.observed_lease is None):
        yield "a record that was read has an entry and an observed lease"
    if not lease.exists and lease.entry is not None:
        yield "an absent key has no entry"
    if record is None:
        return
    if record.state is LeaseState.VACATED and lease.entry is not None and lease.entry.session is not None:
        yield "a release unlocks in the same transaction"
    if record.state is LeaseState.HELD and record.heir is not None:
        yield "only a released record names a target"
    if not 1 <= record.votes_needed <= len(record.voters):
        yield "the votes needed are between 1 and the number of voters"
    if record.sync_set is not None and record.holder in record.sync_set:
        yield "the holder is not in its own sync set"
    if view.highest_epoch < record.epoch and not view.coordination.went_back:
        yield "a record that was read raises the highest epoch on disk"
    if view.highest_epoch > record.epoch and not view.coordination.went_back:
        yield "a record below the highest epoch on disk means that coordination went back"


def _held_lease(view: View, now: Instant) -> Iterator[str]:
    held_lease = view.held_lease
    record = view.lease.record
    if held_lease is None:
        return
    if held_lease.record.holder != view.node:
        yield "the held lease names this node"
    if view.highest_epoch < held_lease.epoch:
        yield "the held lease has an epoch that this node has stored"
    if not view.lease.exists and view.highest_epoch == 0:
        yield "a lease is held without any record: the group was never bootstrapped"
    if (
        record is not None
        and (record.holder, record.epoch) != (held_lease.record.holder, held_lease.epoch)
        and not view.coordination.went_back
    ):
        yield "a held lease ends when another holder or epoch is read"
    if record is not None and record.state is LeaseState.VACATED:
        yield "a held lease ends when its release is read"
    if held_lease.confirmed_sent_at is None and any(a.sent_at.boot_ns > now.boot_ns for a in held_lease.attempts):
        yield "an attempt was sent in the future"
    if view.node not in view.group.members:
        yield "a witness holds no lease"


def _service(view: View, _: Instant) -> Iterator[str]:
    service = view.service
    if service.state is ServiceState.PRIMARY and (service.upstream is not None or service.receiving):
        yield "a primary has no upstream"
    if service.receiving and service.upstream is None:
        yield "a streaming standby has an upstream"
    if service.receiving and service.state not in RUNNING_STATES:
        yield "only a running standby streams"
    if service.state in RUNNING_STATES and service.initialised and service.position is None:
        yield "a service that responds has a position"
    if not service.initialised and service.state not in (ServiceState.DOWN, ServiceState.UNKNOWN):
        yield "a service without data cannot run"
    if service.stopped_for_epoch is not None and (service.receiving or service.state is not ServiceState.STANDBY):
        yield "a final position belongs to a standby that has stopped streaming"
    if view.node not in view.group.members and service.state is not ServiceState.UNKNOWN:
        yield "a witness runs no service"
    if view.node in view.group.members and view.node in view.members and view.members[view.node].state is not service.state:
        yield "this node's member view has the state of its service"


def _fences(view: View, _: Instant) -> Iterator[str]:
    fences = view.fences
    if (fences.armed_epoch is None) != (fences.armed_deadline is None):
        yield "an armed epoch has a deadline"
    if fences.armed_epoch is not None and fences.armed_epoch > view.highest_epoch:
        yield "no epoch is armed that this node has not stored"


def _times(view: View, now: Instant) -> Iterator[str]:
    past: dict[str, Instant | None] = {
        "the last reading": view.coordination.last_read_at,
        "the last change of the lease": None if view.lease.observed_lease is None else view.lease.observed_lease.since,
        "the last poll of the service": view.service.polled_at,
        "the state of the service": view.service.since,
        "the renewal": None if view.held_lease is None else view.held_lease.confirmed_sent_at,
        "the observation": None if view.observation is None else view.observation.probed_at,
    }
    past["the promises"] = None if view.held_lease is None else view.held_lease.extended_at
    past["the last round of failsafe requests"] = None if view.held_lease is None else view.held_lease.last_round_at
    past["the promise given"] = None if view.promise is None else view.promise.since
    past |= {f"the heartbeat of {name}": member.heartbeat_at for name, member in view.members.items()}
    past |= {f"the end of {name}": outcome.ended_at for name, outcome in view.outcomes.items()}
    past |= {f"the first read of intent {intent.identity}": intent.seen_at for intent in view.intents}
    past |= {f"the start of {f.command.stored_as}": f.since for f in view.in_flight}
    for description, moment in past.items():
        if moment is not None and (moment.boot_ns > now.boot_ns or moment.raw_ns > now.raw_ns):
            yield f"{description} is in the future"


def _commands(view: View, _: Instant) -> Iterator[str]:
    # A fence preempts other commands, and a follow is preempted.
    resources = [f.command.resource for f in view.in_flight if not isinstance(f.command, (FenceService, FollowLeader))]
    if len(resources) != len(set(resources)):
        yield "two commands at once on one resource"
    for name, outcome in view.outcomes.items():
        if outcome.ok and outcome.failures:
            yield f"{name} succeeded last, but has consecutive failures"
        if not outcome.ok and not outcome.failures:
            yield f"{name} failed last, but has no failures"


def _promises(view: View, _: Instant) -> Iterator[str]:
    promise = view.promise
    record = view.lease.record
    if promise is None or promise.epoch is None:
        return
    if promise.epoch > view.highest_epoch:
        yield "a promise raises the highest epoch on disk"
    is_released = record is not None and record.state is LeaseState.VACATED and record.epoch == promise.epoch
    if is_released and not view.coordination.went_back:
        yield "a promise ends when the release of its epoch is read"


def _votes(view: View, _: Instant) -> Iterator[str]:
    for voter, vote in view.votes.items():
        if vote.epoch > view.highest_epoch:
            yield f"{voter} votes in an epoch that has not begun"
    if view.observation is not None and view.observation.node == view.node:
        yield "a node does not probe its own service as an observer"


_CHECKS: tuple[Callable[[View, Instant], Iterator[str]], ...] = (
    _lease,
    _held_lease,
    _service,
    _fences,
    _times,
    _commands,
    _promises,
    _votes,
)
