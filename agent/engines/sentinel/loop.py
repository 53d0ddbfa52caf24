"""The loop of one Sentinel group on one node: poll the Sentinels, determine the master, update client routing, and report.

There are no leases, votes or fences, and the coordinator stores only the history: Sentinel alone performs this group's failover. Status,
metrics and the API see the same interface as for any other group.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import replace

import structlog

from actions.base import ActionError
from agent.configuration.engine_section import sentinel_of
from agent.configuration.model import Configuration
from agent.configuration.sections.instances import Sentinel
from agent.coordination.intents import StoredIntent
from agent.decision.command import IntentOutcome
from agent.decision.event_kind import EventKind
from agent.decision.findings import Finding
from agent.decision.situation import SentinelSituation
from agent.decision.view import EndpointView, IntentKind, RedisAccess, VipView
from agent.engines.sentinel.names import MemberNames
from agent.engines.sentinel.routing import FollowerSettings, SentinelFollower
from agent.engines.sentinel.rules import Choice, SentinelView, Verdict, evaluate
from agent.engines.sentinel.servers import SURVEY_INTERVAL_S, RedisServers
from agent.engines.sentinel.status import SentinelSnapshot, access_of, explanation_of, serves_of, service_of, status_of, writes_of
from agent.engines.sentinel.switchover import Switchover
from agent.engines.sentinel.watch import SentinelWatch
from agent.reporting.events import EventLog
from agent.reporting.explanation import Explanation
from agent.reporting.outage_events import describe_loss
from agent.reporting.status import GroupStatus
from agent.reporting.usable_roles import UsableRoles
from agent.reporting.write_availability import WriteAvailability, WritesListener, next_availability
from agent.routing.hooks import HookRunStore, HookSpec
from agent.routing.vips import VipDriver, Vips
from agent.toolkit.clients.redis_client import load_redis
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationRefused
from agent.toolkit.hosts import with_port
from agent.toolkit.instant import Instant, holder_elapsed_s
from agent.toolkit.restarting import repeat
from agent.toolkit.waiting import cancel_and_wait, wait_for_event

FAILOVER_SITUATIONS = frozenset({SentinelSituation.SWITCHING, SentinelSituation.DISAGREED})
FAILOVER_POLL_S = 0.1
"""How often each Sentinel is polled during a failover."""
REFUSAL_WAIT_S = 4.0
"""How long a request waits for an early refusal. The API's own deadline is longer."""
STOP_GRACE_S = 5.0
"""How long a stopping agent lets a switchover continue."""
MAX_REQUESTS = 20

log = structlog.get_logger()


class SentinelLoop:
    """The loop of one Sentinel group. On a witness it only observes."""

    def __init__(
        self,
        configuration: Configuration,
        group: str,
        node: str,
        clock: Clock,
        audit: EventLog,
        persistent_state: HookRunStore,
        hooks: tuple[HookSpec, ...],
        vips: tuple[VipDriver, ...] = (),
    ) -> None:
        section = configuration.groups[group]
        self.settings: Sentinel = sentinel_of(section)
        self._group = group
        self._node = node
        self._clock = clock
        self._audit = audit
        self._members = members_of(configuration, group)
        self._witnesses = tuple(sorted(section.witnesses))
        follower_settings = FollowerSettings(group, node, self.settings.hold, self.settings.every)
        hooks = hooks if node in section.members else ()
        self.follower = SentinelFollower(follower_settings, clock, persistent_state, hooks, self._on_routed, self._on_hooks_finished)
        if vips:
            self.follower.vips = Vips(vips, clock, self.vips_changed)
        names = MemberNames(self._members)
        self._watches = tuple(
            SentinelWatch(name, self.settings, clock, self._update_verdict, self._on_switch_master, self._poll_interval_s, names)
            for name in self.settings.sentinels
        )
        self.verdict = self._evaluate(None)
        self._vips: tuple[VipView, ...] = ()
        self._endpoints: tuple[EndpointView, ...] = ()
        self._logged_master = ""
        """The address of the master that was logged last. The same master after an outage is not logged as a change."""
        self._announcement: tuple[str, Instant] | None = None
        """The address in the last +switch-master, and when the first Sentinel announced it."""
        self.servers = RedisServers({address: sentinel_of(section, name) for address, name in self._members.items()}, self.settings)
        self._requests: dict[str, StoredIntent] = {}
        self._switchover_task: asyncio.Task[None] | None = None
        self._tasks: list[asyncio.Task[None]] = []
        self._writes: WriteAvailability | None = None
        self._service: WriteAvailability | None = None
        self.on_writes: WritesListener | None = None
        self.on_verdict: Callable[[Verdict, WriteAvailability], None] = lambda _verdict, _service: None
        """Called with each verdict, and whether clients are served. It must not block."""
        self.drill_note: Callable[[], str] = lambda: ""
        """Names the drill that has interrupted the group, if any."""

    # ------------------------------------------------------------------ lifecycle

    async def start(self) -> None:
        """Start to watch the Sentinels and to manage client routing. Unreachable Sentinels do not delay this."""
        await load_redis()  # before the rest of the agent, whose imports would slow this one down while a VIP expires
        loops = [*((watch.run, watch.view.name) for watch in self._watches), (self.follower.run, "follower")]
        self._tasks = [asyncio.create_task(run(), name=f"{self._group} {name}") for run, name in loops]
        self._tasks.append(repeat(self.servers.survey, f"{self._group} survey", interval_s=SURVEY_INTERVAL_S))

    async def stop(self) -> None:
        """Stop the loop. Assigned VIPs stay for the rest of their lifetime, so that an agent restart does not move them."""
        if (switchover_task := self._switchover_task) is not None:
            await asyncio.wait({switchover_task}, timeout=STOP_GRACE_S)
            self._tasks.append(switchover_task)
        await cancel_and_wait(*self._tasks)
        await self.follower.close()

    @property
    def task_error(self) -> BaseException | None:
        """The exception that ended one of the tasks, if any. It indicates a bug."""
        finished = (task for task in self._tasks if task.done() and not task.cancelled())
        return next((error for task in finished if (error := task.exception()) is not None), None)

    def wake(self) -> None:
        """Poll every Sentinel now."""
        for watch in self._watches:
            watch.wake()

    # ------------------------------------------------------------------ evaluation

    @property
    def views(self) -> tuple[SentinelView, ...]:
        return tuple(watch.view for watch in self._watches)

    @property
    def is_failing_over(self) -> bool:
        """Whether Sentinel is changing the master, or has just done so."""
        return self.verdict.situation in FAILOVER_SITUATIONS

    def has_member(self, node: str) -> bool:
        return node in self._members.values()

    def _evaluate(self, previous: Choice | None) -> Verdict:
        return evaluate(self.views, self._members, previous, self._clock.now())

    def _update_verdict(self) -> None:
        """Update the verdict after a Sentinel has replied or failed, and log what changed."""
        previous = self.verdict
        self.verdict = self._evaluate(self.verdict.choice)
        self.follower.set_verdict(self.verdict)
        current = self.verdict
        if current.situation is not previous.situation:
            self._log_event(
                EventKind.SITUATION_CHANGED, f"{current.sentence} (state: {previous.situation.value} -> {current.situation.value})"
            )
        if current.choice is not None and current.choice.address != self._logged_master:
            loss, fields = describe_loss(None, is_possible=bool(self._logged_master))  # Sentinel never waits for the old master's writes
            exception = " unless this was a quorate switchover" if loss else ""  # only the node that runs one knows of it
            self._logged_master = current.choice.address
            node_text = current.leader or "not a member"
            sentence = f"Sentinel reports {current.choice.address} ({node_text}) as the master{loss}{exception}{self.drill_note()}"
            self._audit.note(EventKind.LEADER_CHANGED, self._group, current.choice.epoch, sentence, **fields)
        self._observe_writes()

    def _observe_writes(self) -> None:
        snapshot = self._snapshot()
        observation = writes_of(snapshot, self._clock.now())
        self._writes = next_availability(self._writes, observation)
        self._service = next_availability(self._service, service_of(snapshot, observation, self._service))
        if self.on_writes is not None and (self._service.last_write_at is not None or not observation.accepts_writes):
            self.on_writes(self._service, self.settings.every)
        self.on_verdict(self.verdict, self._service)

    def _poll_interval_s(self) -> float:
        """Return the current interval between two polls of a Sentinel."""
        return (
            min(FAILOVER_POLL_S, self.settings.every) if self.is_failing_over or self._switchover_task is not None else self.settings.every
        )

    def _on_switch_master(self, sentinel: str, address: str) -> None:
        """Log a +switch-master event, and poll all Sentinels at once."""
        if self._announcement is None or self._announcement[0] != address:
            self._announcement = address, self._clock.now()
            self._log_event(EventKind.SENTINEL_SPOKE, f"Sentinel {sentinel} announced +switch-master to {address}")
        self.wake()

    def _on_routed(self, epoch: int) -> None:
        choice = self.verdict.choice
        announcement = self._announcement
        was_announced = announcement is not None and choice is not None and announcement[0] == choice.address
        delay_text = (
            f", {holder_elapsed_s(announcement[1], self._clock.now()):.3f} s after +switch-master"
            if announcement is not None and was_announced
            else ""
        )
        self._audit.note(EventKind.LEADER_FOLLOWED, self._group, epoch, f"all client routing points to {self._node}{delay_text}")

    def _on_hooks_finished(self, epoch: int, message: str, problem: str) -> None:
        self._audit.note(EventKind.COMMAND_FAILED if problem else EventKind.HOOKS_RUN, self._group, epoch, problem or message)

    def vips_changed(self, vips: tuple[VipView, ...]) -> None:
        """Record the state of this node's VIPs, and log each change."""
        previous = {vip.name: vip.state for vip in self._vips}
        self._vips = vips
        for vip in vips:
            previous_state = previous.get(vip.name)
            if vip.state is not previous_state:
                detail = f": {vip.sentence}" if vip.sentence else ""
                self._log_event(
                    EventKind.ROUTE_CHANGED,
                    f"{vip.name}: {previous_state.value if previous_state else 'unknown'} -> {vip.state.value}{detail}",
                )
                self._observe_writes()

    def set_endpoints(self, endpoints: tuple[EndpointView, ...]) -> None:
        """Record the state of the endpoints (DNS records and proxies) that point to this node."""
        self._endpoints = endpoints

    def _log_event(self, kind: EventKind, sentence: str) -> None:
        choice = self.verdict.choice
        self._audit.note(kind, self._group, None if choice is None else choice.epoch, sentence)

    # ------------------------------------------------------------------ status and API

    def _snapshot(self) -> SentinelSnapshot:
        remaining_s = self.follower.remaining_s() if self.follower.is_leader else None
        choice = self.verdict.choice
        loss = "" if choice is None else self.servers.switchover_loss.get(choice.address, "")
        return SentinelSnapshot(
            self._group,
            self._node,
            self._members,
            self._witnesses,
            self.views,
            self.verdict,
            self._vips,
            remaining_s,
            self._endpoints,
            loss,
            self.servers.access,
            () if self.follower.endpoints is None else self.follower.endpoints.faults(),
        )

    def status(self, preconditions: tuple[Finding, ...] = (), *, in_container: bool = False) -> GroupStatus:
        """Return the group's status as this node sees it now."""
        snapshot = self._snapshot()
        now = self._clock.now()
        self._writes = next_availability(self._writes, writes_of(snapshot, now))
        return status_of(snapshot, self._writes, now, preconditions, in_container=in_container)

    def access(self) -> dict[str, RedisAccess]:
        return access_of(self._snapshot())

    def explain(self) -> Explanation:
        """Explain which replica Sentinel would promote now."""
        return explanation_of(self._snapshot())

    def serves(self) -> UsableRoles:
        """Return the roles in which this node's Redis may serve clients."""
        return serves_of(self._snapshot())

    def on_script_event(self, sentence: str) -> None:
        """Log an event that a Sentinel's script reported, and poll all Sentinels."""
        self._log_event(EventKind.SENTINEL_SPOKE, sentence)
        self.wake()

    # ------------------------------------------------------------------ an operator's switchover

    async def submit(self, kind: IntentKind, node: str | None, requester: str, reason: str) -> str:
        """Start a switchover, and return the request's ID. Raises CoordinationRefused."""
        if kind is not IntentKind.SWITCHOVER:
            raise CoordinationRefused(f"{kind.value} is not available for {self._group}, because Sentinel manages its failover")
        if node is not None:
            raise CoordinationRefused("Sentinel chooses the new master itself, by replica-priority; omit --to")
        choice = self.verdict.choice
        leader = self.verdict.leader
        if choice is None or leader is None:
            raise CoordinationRefused(f"cannot switch over because the current master is unknown: {self.verdict.sentence}")
        if self._switchover_task is not None or any(view.is_failing_over and not view.problem for view in self.views):
            raise CoordinationRefused(f"a failover of {self._group} is already in progress")
        request_id = self._clock.nonce()
        intent = StoredIntent(kind, None, choice.epoch, requester, reason, self._clock.wall_s())
        self._requests = dict([*self._requests.items(), (request_id, intent)][-MAX_REQUESTS:])
        self._log_event(EventKind.INTENT_SUBMITTED, f"{kind.value} requested by {requester}: {reason}")
        started = asyncio.Event()
        switchover = Switchover(self, choice.address, self._clock)
        self._switchover_task = asyncio.create_task(self._switch_over(request_id, switchover, started), name=f"{self._group} switchover")
        self.wake()
        await wait_for_event(started, REFUSAL_WAIT_S)
        if self._requests[request_id].outcome is IntentOutcome.REFUSED:
            raise CoordinationRefused(self._requests[request_id].sentence)
        return request_id

    def intent(self, request_id: str) -> StoredIntent | None:
        """Return a request that this agent has received since it started, or None if it is unknown."""
        return self._requests.get(request_id)

    async def _switch_over(self, request_id: str, switchover: Switchover, started: asyncio.Event) -> None:
        try:
            await switchover.begin()
            started.set()
            self._finish(request_id, IntentOutcome.DONE, await switchover.finish())
        except CoordinationRefused as error:
            self._finish(request_id, IntentOutcome.REFUSED, str(error))
        except ActionError as error:
            self._finish(request_id, IntentOutcome.EXPIRED, str(error))
        except Exception:
            log.exception("task.failed", task=f"{self._group} switchover")
            self._finish(request_id, IntentOutcome.EXPIRED, f"the switchover ended with an internal error. See the log on {self._node}")
        finally:
            self._switchover_task = None
            started.set()

    def _finish(self, request_id: str, outcome: IntentOutcome, sentence: str) -> None:
        self._requests[request_id] = replace(self._requests[request_id], outcome=outcome, sentence=sentence)
        self._log_event(EventKind.INTENT_FINISHED, f"switchover {outcome.value}: {sentence}")


def members_of(configuration: Configuration, group: str) -> dict[str, str]:
    """Return the names of the group's members by `host:port` address, with each address as written in the configuration."""
    section = configuration.groups[group]
    members: dict[str, str] = {}
    for node in section.members:
        settings = sentinel_of(section, node)
        members[with_port(settings.address or configuration.nodes[node].address, settings.port)] = node
    return members
