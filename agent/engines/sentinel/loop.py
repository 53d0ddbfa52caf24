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
from agent.configuration.instances import Sentinel
from agent.configuration.model import Configuration
from agent.coordination.intents import StoredIntent
from agent.decision.command import IntentOutcome
from agent.decision.event_kind import EventKind
from agent.decision.situation import SentinelSituation
from agent.decision.view import EndpointView, IntentKind, VipView
from agent.engines.sentinel.followers import Place, SentinelFollower
from agent.engines.sentinel.names import MemberNames
from agent.engines.sentinel.rules import Choice, SentinelView, Verdict, judge
from agent.engines.sentinel.servers import RedisServers
from agent.engines.sentinel.status import SentinelSnapshot, explanation_of, serves_of, status_of, writes_of
from agent.engines.sentinel.switchover import Switchover
from agent.engines.sentinel.watch import SentinelWatch
from agent.reporting.events import EventLog
from agent.reporting.explanation import Explanation
from agent.reporting.serving import ServesAs
from agent.reporting.status import GroupStatus
from agent.reporting.writes import Writes, step
from agent.routing.hooks import HookMemory, HookSpec
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationRefused
from agent.toolkit.instant import Instant, holder_elapsed_s
from agent.toolkit.restarting import start_loop
from agent.toolkit.waiting import wait_for_event
from checks.sentinel.facts import address_of

RESTLESS = frozenset({SentinelSituation.SWITCHING, SentinelSituation.DISAGREED})
RESTLESS_S = 0.1
"""How often each Sentinel is polled during a failover."""
BEGIN_S = 4.0
"""How long a request waits for an early refusal. The API's own deadline is longer."""
STOP_S = 5.0
"""How long a stopping agent lets a switchover continue."""
KEPT_REQUESTS = 20

log = structlog.get_logger()


class SentinelLoop:
    """The loop of one Sentinel group. `vips_changed` is the callback for the code that builds its VIPs."""

    def __init__(
        self,
        configuration: Configuration,
        group: str,
        node: str,
        clock: Clock,
        audit: EventLog,
        remembered: HookMemory,
        hooks: tuple[HookSpec, ...],
    ) -> None:
        of = configuration.groups[group]
        self.settings: Sentinel = sentinel_of(of)
        self._group = group
        self._node = node
        self._clock = clock
        self._audit = audit
        self._members = members_of(configuration, group)
        self._witnesses = tuple(sorted(of.witnesses))
        place = Place(group, node, self.settings.hold, self.settings.every)
        self.follower = SentinelFollower(place, clock, remembered, hooks, self._arrived, self._hooks_ended)
        names = MemberNames(self._members)
        self._watches = tuple(
            SentinelWatch(name, self.settings, clock, self._judge, self._switched, self._pause_s, names) for name in self.settings.sentinels
        )
        self.verdict = self._judged(None)
        self._routes: tuple[VipView, ...] = ()
        self._signposts: tuple[EndpointView, ...] = ()
        self._told_master = ""
        """The address of the master that was logged last. The same master after an outage is not logged as a change."""
        self._news: tuple[str, Instant] | None = None
        """The address in the last +switch-master, and when the first Sentinel announced it."""
        self.servers = RedisServers({address: sentinel_of(of, name) for address, name in self._members.items()}, self.settings)
        self._requests: dict[str, StoredIntent] = {}
        self._switching: asyncio.Task[None] | None = None
        self._tasks: list[asyncio.Task[None]] = []
        self._writes: Writes | None = None
        self.judged: Callable[[Verdict], None] = lambda _: None
        """Called with each verdict. It must not block."""
        self.drill_note: Callable[[], str] = lambda: ""
        """Names the drill that has interrupted the group, if any."""

    # ------------------------------------------------------------------ lifecycle

    async def start(self) -> None:
        """Start to watch the Sentinels and to manage client routing. Unreachable Sentinels do not delay this."""
        loops = [*((watch.run, watch.view.name) for watch in self._watches), (self.follower.run, "follower")]
        self._tasks = [asyncio.create_task(run(), name=f"{self._group} {name}") for run, name in loops]
        self._tasks.append(start_loop(self.servers.run, f"{self._group} survey"))

    async def stop(self) -> None:
        """Stop the loop. Assigned VIPs stay for the rest of their lifetime, so that an agent restart does not move them."""
        if (switching := self._switching) is not None:
            await asyncio.wait({switching}, timeout=STOP_S)
            self._tasks.append(switching)
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await self.follower.close()

    @property
    def failed(self) -> BaseException | None:
        """The exception that ended one of the tasks, if any. It indicates a bug."""
        ended = (task for task in self._tasks if task.done() and not task.cancelled())
        return next((error for task in ended if (error := task.exception()) is not None), None)

    def wake(self) -> None:
        """Poll every Sentinel now."""
        for watch in self._watches:
            watch.wake()

    # ------------------------------------------------------------------ evaluation

    @property
    def views(self) -> tuple[SentinelView, ...]:
        return tuple(watch.view for watch in self._watches)

    @property
    def is_restless(self) -> bool:
        """Whether Sentinel is changing the master, or has just done so."""
        return self.verdict.situation in RESTLESS

    def has(self, node: str) -> bool:
        return node in self._members.values()

    def _judged(self, before: Choice | None) -> Verdict:
        return judge(self.views, self._members, before, self._clock.now())

    def _judge(self) -> None:
        """Update the verdict after a Sentinel has replied or failed, and log what changed."""
        before = self.verdict
        self.verdict = self._judged(self.verdict.choice)
        self.follower.take(self.verdict)
        after = self.verdict
        if after.situation is not before.situation:
            self._note(EventKind.SITUATION_CHANGED, f"{after.sentence} (state: {before.situation.value} -> {after.situation.value})")
        if after.choice is not None and after.choice.address != self._told_master:
            self._told_master = after.choice.address
            who = after.leader or "not a member"
            self._note(EventKind.LEADER_CHANGED, f"Sentinel reports {after.choice.address} ({who}) as the master{self.drill_note()}")
        self._writes = step(self._writes, writes_of(self._sight(), self._clock.now()))
        self.judged(after)

    def _pause_s(self) -> float:
        """Return the current interval between two polls of a Sentinel."""
        return min(RESTLESS_S, self.settings.every) if self.is_restless or self._switching is not None else self.settings.every

    def _switched(self, sentinel: str, address: str) -> None:
        """Log a +switch-master event, and poll all Sentinels at once."""
        if self._news is None or self._news[0] != address:
            self._news = address, self._clock.now()
            self._note(EventKind.SENTINEL_SPOKE, f"Sentinel {sentinel} announced +switch-master to {address}")
        self.wake()

    def _arrived(self, epoch: int) -> None:
        choice = self.verdict.choice
        news = self._news
        is_news = news is not None and choice is not None and news[0] == choice.address
        after = f", {holder_elapsed_s(news[1], self._clock.now()):.3f} s after +switch-master" if news is not None and is_news else ""
        self._audit.note(EventKind.LEADER_FOLLOWED, self._group, epoch, f"all client routing points to {self._node}{after}")

    def _hooks_ended(self, epoch: int, done: str, problem: str) -> None:
        self._audit.note(EventKind.COMMAND_FAILED if problem else EventKind.HOOKS_RUN, self._group, epoch, problem or done)

    def vips_changed(self, routes: tuple[VipView, ...]) -> None:
        """Record the state of this node's VIPs, and log each change."""
        before = {route.name: route.state for route in self._routes}
        self._routes = routes
        for route in routes:
            was = before.get(route.name)
            if route.state is not was:
                why = f": {route.sentence}" if route.sentence else ""
                self._note(EventKind.ROUTE_CHANGED, f"{route.name}: {was.value if was else 'unknown'} -> {route.state.value}{why}")

    def take_signposts(self, signposts: tuple[EndpointView, ...]) -> None:
        """Record the state of the endpoints (DNS records and proxies) that point to this node."""
        self._signposts = signposts

    def _note(self, kind: EventKind, sentence: str) -> None:
        choice = self.verdict.choice
        self._audit.note(kind, self._group, None if choice is None else choice.epoch, sentence)

    # ------------------------------------------------------------------ status and API

    def _sight(self) -> SentinelSnapshot:
        left_s = self.follower.left_s() if self.follower.leads else None
        choice = self.verdict.choice
        loss = "" if choice is None else self.servers.switchover_loss.get(choice.address, "")
        return SentinelSnapshot(
            self._group,
            self._node,
            self._members,
            self._witnesses,
            self.views,
            self.verdict,
            self._routes,
            left_s,
            self._signposts,
            loss,
            self.servers.access,
        )

    def status(self) -> GroupStatus:
        """Return the group's status as this node sees it now."""
        sight = self._sight()
        now = self._clock.now()
        self._writes = step(self._writes, writes_of(sight, now))
        return status_of(sight, self._writes, now)

    def explain(self) -> Explanation:
        """Explain which replica Sentinel would promote now."""
        return explanation_of(self._sight())

    def serves(self) -> ServesAs:
        """Return the roles in which this node's Redis may serve clients."""
        return serves_of(self._sight())

    def hear_of(self, sentence: str) -> None:
        """Log an event that a Sentinel's script reported, and poll all Sentinels."""
        self._note(EventKind.SENTINEL_SPOKE, sentence)
        self.wake()

    # ------------------------------------------------------------------ an operator's switchover

    async def submit(self, kind: IntentKind, node: str | None, who: str, why: str) -> str:
        """Start a switchover, and return the request's ID. Raises CoordinationRefused."""
        if kind is not IntentKind.SWITCHOVER:
            raise CoordinationRefused(f"{kind.value} is not available for {self._group}, because Sentinel manages its failover")
        if node is not None:
            raise CoordinationRefused("Sentinel chooses the new master itself, by replica-priority; omit --to")
        choice = self.verdict.choice
        leader = self.verdict.leader
        if choice is None or leader is None:
            raise CoordinationRefused(f"cannot switch over because the current master is unknown: {self.verdict.sentence}")
        if self._switching is not None or any(view.is_failing_over and not view.problem for view in self.views):
            raise CoordinationRefused(f"a failover of {self._group} is already in progress")
        identity = self._clock.nonce()
        intent = StoredIntent(kind, None, choice.epoch, who, why, self._clock.wall_s())
        self._requests = dict([*self._requests.items(), (identity, intent)][-KEPT_REQUESTS:])
        self._note(EventKind.INTENT_SUBMITTED, f"{kind.value} requested by {who}: {why}")
        begun = asyncio.Event()
        switchover = Switchover(self, choice.address, self._clock)
        self._switching = asyncio.create_task(self._switch_over(identity, switchover, begun), name=f"{self._group} switchover")
        self.wake()
        await wait_for_event(begun, BEGIN_S)
        if self._requests[identity].outcome is IntentOutcome.REFUSED:
            raise CoordinationRefused(self._requests[identity].sentence)
        return identity

    def intent(self, identity: str) -> StoredIntent | None:
        """Return a request that this agent has received since it started, or None if it is unknown."""
        return self._requests.get(identity)

    async def _switch_over(self, identity: str, switchover: Switchover, begun: asyncio.Event) -> None:
        try:
            await switchover.begin()
            begun.set()
            self._finish(identity, IntentOutcome.DONE, await switchover.finish())
        except CoordinationRefused as error:
            self._finish(identity, IntentOutcome.REFUSED, str(error))
        except ActionError as error:
            self._finish(identity, IntentOutcome.EXPIRED, str(error))
        except Exception:
            log.exception("task.failed", task=f"{self._group} switchover")
            self._finish(identity, IntentOutcome.EXPIRED, f"the switchover ended with an internal error. See the log on {self._node}")
        finally:
            self._switching = None
            begun.set()

    def _finish(self, identity: str, outcome: IntentOutcome, sentence: str) -> None:
        self._requests[identity] = replace(self._requests[identity], outcome=outcome, sentence=sentence)
        self._note(EventKind.INTENT_FINISHED, f"switchover {outcome.value}: {sentence}")


def members_of(configuration: Configuration, group: str) -> dict[str, str]:
    """Return the member at each address, as written in the configuration."""
    of = configuration.groups[group]
    found: dict[str, str] = {}
    for node in of.members:
        own = sentinel_of(of, node)
        found[address_of(own.address or configuration.nodes[node].address, own.port)] = node
    return found
