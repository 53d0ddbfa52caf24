"""The loop of one Sentinel group on one node: poll the Sentinels, determine the master, update client routing, and report.

There are no leases, votes or fences, and the coordinator stores only the history: Sentinel alone performs this group's failover. Status,
metrics and the API see the same interface as for any other group. A switchover request is passed to a Sentinel, which may refuse it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, replace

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
from agent.engines.sentinel.status import SentinelSnapshot, explanation_of, serves_of, status_of, writes_of
from agent.engines.sentinel.switchover import ask_for_failover
from agent.engines.sentinel.watch import SentinelWatch
from agent.followers.hooks import HookMemory, HookSpec
from agent.reporting.events import EventLog
from agent.reporting.explanation import Explanation
from agent.reporting.serving import ServesAs
from agent.reporting.status import GroupStatus
from agent.reporting.writes import Writes, step
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationRefused
from agent.toolkit.instant import Instant, holder_elapsed_s, observer_elapsed_s
from checks.sentinel.facts import address_of

RESTLESS = frozenset({SentinelSituation.SWITCHING, SentinelSituation.DISAGREED})
RESTLESS_S = 0.1
"""How often each Sentinel is asked while a failover is under way."""
SWITCHOVER_S = 60.0
"""A switchover that has not come about by then has failed."""
KEPT_ORDERS = 20


@dataclass(frozen=True, slots=True)
class _Order:
    """A switchover that a Sentinel has begun. `began`: from `leader`."""

    intent: StoredIntent
    leader: str
    began: Instant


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
        self._group, self._node = group, node
        self._clock, self._audit = clock, audit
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
        """Its address. The same one after a silence is no change."""
        self._news: tuple[str, Instant] | None = None
        """Where the master went, and when the first Sentinel said so."""
        self._orders: dict[str, _Order] = {}
        self._tasks: list[asyncio.Task[None]] = []
        self._writes: Writes | None = None
        self.judged: Callable[[Verdict], None] = lambda _: None
        """Told each verdict; must not block."""
        self.drill_note: Callable[[], str] = lambda: ""
        """Names the drill that has interrupted the group, if any."""

    # ------------------------------------------------------------------ life

    async def start(self) -> None:
        """Begin to listen and to follow. Sentinels that are away hold nothing up."""
        loops = [*((watch.run, watch.view.name) for watch in self._watches), (self.follower.run, "follower")]
        self._tasks = [asyncio.create_task(run(), name=f"{self._group} {name}") for run, name in loops]

    async def stop(self) -> None:
        """End. What points here stays for what is left of its lifetime, so that a restart does not move it."""
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await self.follower.close()

    @property
    def failed(self) -> BaseException | None:
        """What ended one of the loops, if anything did: a bug."""
        ended = (task for task in self._tasks if task.done() and not task.cancelled())
        return next((error for task in ended if (error := task.exception()) is not None), None)

    def wake(self) -> None:
        """Ask every Sentinel now."""
        for watch in self._watches:
            watch.wake()

    # ------------------------------------------------------------------ judging

    @property
    def _views(self) -> tuple[SentinelView, ...]:
        return tuple(watch.view for watch in self._watches)

    @property
    def is_restless(self) -> bool:
        """Whether Sentinel is changing the master, or has just done so."""
        return self.verdict.situation in RESTLESS

    def has(self, node: str) -> bool:
        """Whether the node is a member."""
        return node in self._members.values()

    def _judged(self, before: Choice | None) -> Verdict:
        return judge(self._views, self._members, before, self._clock.now())

    def _judge(self) -> None:
        """A Sentinel has answered, or failed to."""
        before, self.verdict = self.verdict, self._judged(self.verdict.choice)
        self.follower.take(self.verdict)
        after = self.verdict
        if after.situation is not before.situation:
            self._note(EventKind.SITUATION_CHANGED, f"{after.sentence} (state: {before.situation.value} -> {after.situation.value})")
        if after.choice is not None and after.choice.address != self._told_master:
            self._told_master = after.choice.address
            who = after.leader or "not a member"
            self._note(EventKind.LEADER_CHANGED, f"Sentinel reports {after.choice.address} ({who}) as the master{self.drill_note()}")
        self._settle_orders()
        self._writes = step(self._writes, writes_of(self._sight(), self._clock.now()))
        self.judged(after)

    def _pause_s(self) -> float:
        """How long to leave a Sentinel alone now."""
        return min(RESTLESS_S, self.settings.every) if self.is_restless else self.settings.every

    def _switched(self, sentinel: str, address: str) -> None:
        """One says that the master has moved: the others are asked at once, too."""
        if self._news is None or self._news[0] != address:
            self._news = address, self._clock.now()
            self._note(EventKind.SENTINEL_SPOKE, f"Sentinel {sentinel} announced +switch-master to {address}")
        self.wake()

    def _arrived(self, epoch: int) -> None:
        choice, news = self.verdict.choice, self._news
        is_news = news is not None and choice is not None and news[0] == choice.address
        after = f", {holder_elapsed_s(news[1], self._clock.now()):.3f} s after +switch-master" if news is not None and is_news else ""
        self._audit.note(EventKind.LEADER_FOLLOWED, self._group, epoch, f"all client routing points to {self._node}{after}")

    def _hooks_ended(self, epoch: int, done: str, problem: str) -> None:
        self._audit.note(EventKind.COMMAND_FAILED if problem else EventKind.HOOKS_RUN, self._group, epoch, problem or done)

    def vips_changed(self, routes: tuple[VipView, ...]) -> None:
        """Take how everything that follows the leader stands here."""
        before = {route.name: route.state for route in self._routes}
        self._routes = routes
        for route in routes:
            was = before.get(route.name)
            if route.state is not was:
                why = f": {route.sentence}" if route.sentence else ""
                self._note(EventKind.ROUTE_CHANGED, f"{route.name}: {was.value if was else 'unknown'} -> {route.state.value}{why}")

    def take_signposts(self, signposts: tuple[EndpointView, ...]) -> None:
        """Take how everything stands that sends clients to this node from elsewhere."""
        self._signposts = signposts

    def _note(self, kind: EventKind, sentence: str) -> None:
        choice = self.verdict.choice
        self._audit.note(kind, self._group, None if choice is None else choice.epoch, sentence)

    # ------------------------------------------------------------------ the face

    def _sight(self) -> SentinelSnapshot:
        left_s = self.follower.left_s() if self.follower.leads else None
        return SentinelSnapshot(
            self._group, self._node, self._members, self._witnesses, self._views, self.verdict, self._routes, left_s, self._signposts
        )

    def status(self) -> GroupStatus:
        """The group as this node sees it now."""
        sight, now = self._sight(), self._clock.now()
        self._writes = step(self._writes, writes_of(sight, now))
        return status_of(sight, self._writes, now)

    def explain(self) -> Explanation:
        """Whom Sentinel would choose now."""
        return explanation_of(self._sight())

    def serves(self) -> ServesAs:
        """As what this node's Redis may be used."""
        return serves_of(self._sight())

    def hear_of(self, sentence: str) -> None:
        """A Sentinel's script says that something happened."""
        self._note(EventKind.SENTINEL_SPOKE, sentence)
        self.wake()

    # ------------------------------------------------------------------ an operator's switchover

    async def submit(self, kind: IntentKind, node: str | None, who: str, why: str) -> str:
        """Have a Sentinel begin a failover; the order's identity. Raises CoordinationRefused with a clear line, CoordinationError."""
        if kind is not IntentKind.SWITCHOVER:
            raise CoordinationRefused(f"{kind.value} is not available for {self._group}, because Sentinel manages its failover")
        if node is not None:
            raise CoordinationRefused("Sentinel chooses the new master itself, by replica-priority; omit --to")
        choice, leader = self.verdict.choice, self.verdict.leader
        if choice is None or leader is None:
            raise CoordinationRefused(f"cannot switch over because the current master is unknown: {self.verdict.sentence}")
        able = tuple(view.name for view in self._views if view.master == choice.address and not view.is_tilted and not view.problem)
        asked = await ask_for_failover(self.settings, able)
        identity = self._clock.nonce()
        intent = StoredIntent(kind, None, choice.epoch, who, why, self._clock.wall_s())
        self._orders = dict([*self._orders.items(), (identity, _Order(intent, leader, self._clock.now()))][-KEPT_ORDERS:])
        self._note(EventKind.INTENT_SUBMITTED, f"{kind.value} requested by {who} ({why}); Sentinel {asked} has started it")
        self.wake()
        return identity

    def intent(self, identity: str) -> StoredIntent | None:
        """An order of this life of the agent; None: there is none."""
        self._settle_orders()
        found = self._orders.get(identity)
        return None if found is None else found.intent

    def _settle_orders(self) -> None:
        for identity, order in self._orders.items():
            if order.intent.outcome is not None:
                continue
            if self.verdict.leader not in (None, order.leader):
                self._finish(identity, order, IntentOutcome.DONE, f"{self.verdict.leader} is now the primary")
            elif observer_elapsed_s(order.began, self._clock.now()) > SWITCHOVER_S:
                self._finish(
                    identity,
                    order,
                    IntentOutcome.EXPIRED,
                    f"{order.leader} is still the primary after {SWITCHOVER_S:g} s. See the logs of the Sentinels",
                )

    def _finish(self, identity: str, order: _Order, outcome: IntentOutcome, sentence: str) -> None:
        self._orders[identity] = replace(order, intent=replace(order.intent, outcome=outcome, sentence=sentence))
        self._note(EventKind.INTENT_FINISHED, f"{order.intent.kind.value} {outcome.value}: {sentence}")


def members_of(configuration: Configuration, group: str) -> dict[str, str]:
    """The node at each address, as the file writes it."""
    of = configuration.groups[group]
    found: dict[str, str] = {}
    for node in of.members:
        own = sentinel_of(of, node)
        found[address_of(own.address or configuration.nodes[node].address, own.port)] = node
    return found
