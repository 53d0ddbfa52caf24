"""Tests that this node can connect and log in to the other members of a group, for any engine.

A password login costs up to 20 ms of CPU time. Each run therefore connects to every member, but a standby repeats only one of the logins
that have succeeded, and other nodes one in every second run. All are repeated before a planned change of leader, and when a member's role
or access rules have changed.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from dataclasses import dataclass, field, replace

from agent.decision.election.fitness import planned_change
from agent.decision.election.quorum import is_fresh
from agent.decision.preconditions import LoginFailure
from agent.decision.severity import Severity
from agent.decision.sites import with_all_heartbeats
from agent.decision.view import MemberView, ServiceState, View
from agent.preconditions.definition import Context, Observation, failed, passed, unknown
from agent.toolkit.hosts import with_port
from agent.toolkit.text import clean
from agent.toolkit.threads import in_thread
from checks.base import RunLog
from checks.network import LOGIN_REJECTIONS, Failure, ProbeFailed, Progress, Reason, explain_os_error, timeout_failure
from checks.tcp import try_connect

TIMEOUT_S = 3.0
TRANSIENT = frozenset({Reason.STARTING, Reason.STOPPING, Reason.FULL, Reason.LOCAL, Reason.FAILED})


@dataclass(frozen=True, slots=True)
class Attempt:
    """One connection or login to a member. `run` returns None if it succeeds."""

    member: str
    purpose: str
    run: Callable[[], Awaitable[Failure | None]]
    is_cheap: bool = False


async def connection_failure(host: str, port: int) -> Failure | None:
    """Connect and disconnect, and return why that failed, or None."""
    progress = Progress(RunLog())
    try:
        async with asyncio.timeout(TIMEOUT_S):
            await try_connect(host, port, TIMEOUT_S, progress)
    except ProbeFailed as error:
        return error.failure
    except TimeoutError:
        return timeout_failure(with_port(host, port), TIMEOUT_S, progress)
    except OSError as error:
        return explain_os_error(error, with_port(host, port))
    return None


@dataclass(slots=True)
class _Attempts:
    """All attempts of one node for one configuration, and what the earlier runs have found."""

    entries: tuple[Attempt, ...]
    runs: int = 0
    succeeded: dict[tuple[str, str], object] = field(default_factory=dict)
    """For each member and purpose, the circumstances of its last success, the oldest first."""


async def observe_members(context: Context, attempts_of: Callable[[Context], Iterable[Attempt]]) -> AsyncIterator[Observation]:
    """Yield an observation for each member that may lead. `attempts_of` runs in a thread, once for each configuration."""

    def build_attempts(context: Context) -> _Attempts:
        return _Attempts(tuple(attempts_of(context)))

    attempts = await context.once_in_thread(build_attempts)
    attempts.runs += 1
    if attempts.succeeded and (context.is_standby or attempts.runs % 2):
        del attempts.succeeded[next(iter(attempts.succeeded))]
    members = dict.fromkeys(attempt.member for attempt in attempts.entries)
    observe = _observe_before_start if context.agent is None else _observe_running
    observations = [entry for entry in await asyncio.gather(*(observe(context, attempts, name) for name in members)) if entry is not None]
    is_own_fault = _fails_on_the_leader_too(context, observations)
    for observation in observations:
        yield replace(observation, member="") if is_own_fault else observation


async def failures_now(context: Context, name: str, attempts_of: Callable[[Context], Iterable[Attempt]]) -> tuple[LoginFailure, ...]:
    """Make every attempt on one member, whatever its state and the earlier results."""
    failures = await _failures(_Attempts(await in_thread(lambda: tuple(attempts_of(context)))), name, None)
    return tuple(
        LoginFailure(purpose, clean(failure.sentence), failure.reason in LOGIN_REJECTIONS) for purpose, failure in failures.items()
    )


def _fails_on_the_leader_too(context: Context, observations: Iterable[Observation]) -> bool:
    """Return whether this node fails on the leader and on another member. A change of leader would then make nothing worse."""
    record = None if context.view is None else context.view.lease.record
    blamed = {observation.member for observation in observations if observation.member}
    return record is not None and record.holder in blamed and len(blamed) > 1


async def _observe_before_start(context: Context, attempts: _Attempts, name: str) -> Observation | None:
    """Without heartbeats, only a rejected login proves anything. This node's own server is tested too."""
    failures = await _failures(attempts, name, None)
    rejections = {purpose: failure for purpose, failure in failures.items() if failure.reason in LOGIN_REJECTIONS}
    return failed(name, _sentence(context.node, name, rejections), member=name) if rejections else None


async def _observe_running(context: Context, attempts: _Attempts, name: str) -> Observation | None:
    view = context.view
    if view is None:
        return unknown(name, f"the agent on {context.node} is still starting")
    candidacy = view.group.members.get(name)
    is_leader = view.lease.record is not None and view.lease.record.holder == name
    if name == context.node or candidacy is None or not (is_leader or (candidacy.priority > 0 and not candidacy.nofailover)):
        return None
    before = running_member(context, name)
    if before is None:
        return unknown(name, f"{context.node} does not test {name} while that is not running normally")
    rules = None if before.inventory is None else before.inventory.access_rules
    failures = await _failures(attempts, name, (before.incarnation, before.state, rules, planned_change(view)))
    failing = context.memory.setdefault("failing", set())
    if not failures:
        failing.discard(name)
        return passed(name)
    sentence = _sentence(context.node, name, failures)
    reasons = {failure.reason for failure in failures.values()}
    if reasons <= TRANSIENT or (may_be_restarting(context, name, before.state) and not reasons & LOGIN_REJECTIONS):
        return unknown(name, sentence)
    failing.add(name)
    return blame(context, name, sentence)


def may_be_restarting(context: Context, name: str, state_before: ServiceState) -> bool:
    """Return whether a failed connection to a member proves nothing."""
    assert context.view is not None
    member = running_member(context, name)
    return member is None or member.state is not state_before or is_in_maintenance(context.view)


def blame(context: Context, name: str, sentence: str) -> Observation:
    """Return a failure that makes a member unfit, unless a standby site is involved."""
    view = context.view
    assert view is not None
    if view.group.members[name].is_in_standby_site or context.node not in view.group.voters:
        return failed(name, sentence, member="", severity=Severity.WARNING, consequence="a standby site could not follow or take over")
    return failed(name, sentence, member=name)


def is_in_maintenance(view: View) -> bool:
    return view.lease.record is not None and view.lease.record.paused and not planned_change(view)


def running_member(context: Context, name: str, *, has_failed: bool = False) -> MemberView | None:
    """Return the member's heartbeat if it is fresh and shows a server that should accept connections.

    A standby that does not stream may have been started without a port. But one that has failed before stays under test, because it must
    still be unfit in the election after its primary has died.
    """
    view = context.view
    assert view is not None
    now = context.clock.now()
    member = with_all_heartbeats(view, now).members.get(name)
    if member is None or not is_fresh(member, view.group.renew_s, now) or member.is_shutting_down or member.rebuild is not None:
        return None
    if view.group.engine == "service":
        return None if member.preconditions is None else member  # an agent opens its API shortly after its first heartbeat
    is_settled = member.receiving or member.is_delayed or has_failed or name in context.memory.get("failing", ())
    return member if member.state is ServiceState.PRIMARY or (member.state is ServiceState.STANDBY and is_settled) else None


async def _failures(attempts: _Attempts, name: str, circumstances: object) -> dict[str, Failure]:
    """Return the failure of each attempt that is due, by purpose. A success holds while `circumstances` stay the same."""
    succeeded = attempts.succeeded
    failures = {}
    for attempt in attempts.entries:
        key = (name, attempt.purpose)
        if attempt.member != name or (circumstances is not None and succeeded.get(key) == circumstances):
            continue
        succeeded.pop(key, None)
        if (failure := await attempt.run()) is not None:
            failures[attempt.purpose] = failure
            if failure.reason not in LOGIN_REJECTIONS:
                break
        elif not attempt.is_cheap:
            succeeded[key] = circumstances
    return failures


def _sentence(node: str, name: str, failures: dict[str, Failure]) -> str:
    purposes = " and ".join(failures)
    causes = "; ".join(dict.fromkeys(failure.sentence for failure in failures.values()))
    return f"the {purposes} from {node} to {name} {'fails' if len(failures) == 1 else 'fail'} ({causes})"
