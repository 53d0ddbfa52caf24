"""A fake agent whose API responses a test can set, the real server around it, and a small HTTP client."""

import asyncio
from collections.abc import AsyncIterator, Callable, Collection, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace

import aiohttp
import structlog

from agent.configuration.model import ApiTls
from agent.coordination.health_report import UptimeQuery
from agent.coordination.history import HistoryEntry, HistoryReason
from agent.coordination.intents import StoredIntent
from agent.decision.command import IntentOutcome
from agent.decision.memory import Memory
from agent.decision.operator.order import DataLoss, Order, OrderKind, OrderRequest
from agent.decision.operator.order_plan import OrderPlan
from agent.decision.view import IntentKind
from agent.engines.rules import decide
from agent.monitoring.availability.report import Availability, Day, UptimeReport
from agent.monitoring.check_report import CheckReport, RunStatus
from agent.monitoring.heartbeats import Heartbeats
from agent.monitoring.overview import Overview, node_overview
from agent.policies.alert_matching import MatchedAlerts
from agent.policies.alert_message import AlertMessage
from agent.reporting.events import EventLog
from agent.reporting.explanation import Explanation, build_explanation
from agent.reporting.metrics import CheckKey, Metrics
from agent.reporting.status import GateStatus, GroupStatus, HaStatus, RemediationsStatus, RemediationStatus, SilenceStatus, StatusDocument
from agent.reporting.usable_roles import UsableRoles
from agent.toolkit.errors import QuorateError
from agent.web.access import Access
from agent.web.server import make_app, serve
from agent.web.source import Sources
from tests.polling import WAIT_LIMIT_S
from tests.unit.agent.reporting.samples import NOW, ManualClock, document, leading_view

AS_LEADER = UsableRoles(leader=True, replica=False, sync=False, lag_bytes=None, sentence="it takes writes under a valid lease")
AS_STANDBY = UsableRoles(leader=False, replica=True, sync=True, lag_bytes=100, sentence="it is a streaming synchronous standby of pg1")

AWAITING_APPROVAL = RemediationStatus("r1", "shop-hangs", "edge1", "ShopDown", "asks", "a person has to agree", 10.0)
RUNS = (RunStatus("healthy", 0.002), RunStatus("unhealthy", 1.0))
BOOTSTRAP = HistoryEntry(1, "pg1", None, HistoryReason.FORMED, 10.0, 11.0, 1.0, 2, None, "the group was formed")
CRASHED = HistoryEntry(2, "pg2", "pg1", HistoryReason.CRASHED, 50.0, 50.4, 0.4, 3, 0, "pg1 crashed")
REQUEST = OrderRequest(OrderKind.FAILOVER, "pg1")
PLAN = OrderPlan(REQUEST, Order(REQUEST, 3), steps=("Promote it.",), token="t1")
LOSSY_PLAN = replace(PLAN, order=Order(REQUEST, 3, DataLoss("the member lacks 1 KiB", 1024)))


class FakeSilences:
    """Silences in memory, which accept every check."""

    def __init__(self) -> None:
        self._by_check: dict[str, SilenceStatus] = {}

    def active(self) -> tuple[SilenceStatus, ...]:
        return tuple(self._by_check.values())

    async def start(self, checks: Collection[str], duration_s: float, who: str, why: str) -> None:
        self._by_check |= {check: SilenceStatus(check, duration_s, who=who, why=why) for check in checks}

    async def end(self, checks: Collection[str], _who: str) -> None:
        self._by_check = {check: silence for check, silence in self._by_check.items() if check not in checks}


class FakeRemediations:
    """The remediations of a FakeAgent. Their `status` is not the agent's method of that name."""

    def __init__(self, agent: FakeAgent) -> None:
        self._agent = agent

    @property
    def status(self) -> RemediationsStatus | None:
        return self._agent.document.remediations

    def __getattr__(self, name: str) -> object:
        return getattr(self._agent, name)


@dataclass
class FakeAgent:
    """A stand-in for the agent behind the HTTP API. It returns the values in its fields, and records the requests that it gets."""

    document: StatusDocument = field(default_factory=document)
    ready: tuple[bool, str] = (True, "it heard the coordinator 0.1 s ago")
    serves_as: UsableRoles = AS_LEADER
    explanation: Explanation | None = field(
        default_factory=lambda: build_explanation("pg-main", "pg1", decide(Memory(), leading_view(), NOW))
    )
    history_entries: tuple[HistoryEntry, ...] = (BOOTSTRAP, CRASHED)
    intents: dict[str, StoredIntent] = field(default_factory=dict)
    request_outcome: tuple[IntentOutcome, str] | None = (IntentOutcome.DONE, "pg2 leads")
    error: QuorateError | None = None
    hangs: bool = False
    remediation_runs: tuple[RemediationStatus, ...] = (AWAITING_APPROVAL,)
    calls: list[str] = field(default_factory=list)
    events: EventLog = field(default_factory=lambda: EventLog(ManualClock(), structlog.get_logger()))
    order_plan: OrderPlan = PLAN
    submitted_orders: list[tuple[OrderRequest, str, bool]] = field(default_factory=list)
    """The request and token of each order, and whether it accepts data loss."""
    stored_order: Order | None = None
    on_submit: Callable[[], None] | None = None
    withdrawal_outcome: tuple[str, str] | None = None
    availabilities: tuple[Availability, ...] = ()
    uptime_queries: list[UptimeQuery] = field(default_factory=list)
    silences: FakeSilences = field(default_factory=FakeSilences)

    @property
    def sources(self) -> Sources:
        return Sources(self, self, FakeRemediations(self), self.silences, Heartbeats(ManualClock()), "pg-main")

    def status(self) -> StatusDocument:
        return self.document

    def restart(self, group: str, who: str, why: str) -> None:
        if self.error is not None:
            raise self.error
        self.calls.append(f"restart of {group} by {who}: {why}")

    def group(self, name: str) -> GroupStatus | None:
        return self.document.group(name)

    def readiness(self) -> tuple[bool, str]:
        return self.ready

    def usable_roles(self, group: str) -> UsableRoles | None:
        return None if self.document.group(group) is None else self.serves_as

    def explain(self, group: str) -> Explanation | None:
        return self.explanation if group == "pg-main" else None

    def gates(self) -> tuple[GateStatus, ...]:
        return self.document.gates

    def ha(self) -> HaStatus | None:
        return self.document.ha

    async def check(self, name: str) -> CheckReport | None:
        status = next((entry for entry in self.document.checks if entry.name == name), None)
        return None if status is None else CheckReport(status, RUNS, ("asked", "answered"), {"version": "15.3"})

    async def overview(self) -> Overview:
        records = ((check, RUNS, Day()) for check in self.document.checks)
        return Overview((node_overview(self.document.node, self.document.wall_s, records, self.document.measurements),))

    def wall_ms(self) -> int:
        return round(1000 * self.document.wall_s)

    async def uptime(self, query: UptimeQuery) -> UptimeReport:
        self.uptime_queries.append(query)
        return UptimeReport(query.start_ms / 1000, query.end_ms / 1000, self.availabilities)

    def audit(self) -> EventLog:
        return self.events

    async def history(self, group: str) -> tuple[HistoryEntry, ...]:
        await self._inject_failure()
        return self.history_entries if group == "pg-main" else ()

    async def intent(self, group: str, identity: str) -> StoredIntent | None:
        await self._inject_failure()
        return self.intents.get(f"{group}/{identity}")

    async def submit(self, kind: IntentKind, group: str, node: str | None, who: str, why: str, _seen_epoch: int | None = None) -> str:
        await self._inject_failure()
        identity = f"a{len(self.intents) + 1}"
        outcome, sentence = self.request_outcome or (None, "")
        self.intents[f"{group}/{identity}"] = StoredIntent(kind, node, 3, who, why, 0.0, outcome, sentence)
        if self.on_submit is not None:
            self.on_submit()
        return identity

    def swap_leader(self) -> None:
        """Show the first group as it is after a switchover between pg1 and pg2."""
        group, *others = self.document.groups
        assert group.writes is not None
        leader = "pg2" if group.leader == "pg1" else "pg1"
        group = replace(group, leader=leader, sync_set=(), writes=replace(group.writes, node=leader))
        self.document = replace(self.document, groups=(group, *others))

    def has_group(self, name: str) -> bool:
        return self.group(name) is not None

    def plan(self, _group: str, request: OrderRequest, site: str = "") -> OrderPlan:
        return replace(self.order_plan, request=replace(request, node=request.node or f"best in {site}"))

    async def submit_order(self, _group: str, request: OrderRequest, token: str, who: str, why: str, *, accepts_loss: bool) -> Order:
        await self._inject_failure()
        self.submitted_orders.append((request, token, accepts_loss))
        order = Order(request, 3, identity="o1", who=who, why=why)
        self.stored_order = (
            order if self.request_outcome is None else replace(order, outcome=self.request_outcome[0], sentence=self.request_outcome[1])
        )
        if self.on_submit is not None:
            self.on_submit()
        return order

    async def order(self, group: str, identity: str) -> Order | None:
        await self._inject_failure()
        return self.stored_order if (group, identity) == ("pg-main", "o1") else None

    async def withdraw_order(self, group: str, identity: str, who: str) -> Order | None:
        self.calls.append(f"{who} withdraws {identity}")
        if self.stored_order is not None and self.withdrawal_outcome is not None:
            outcome, sentence = self.withdrawal_outcome
            cancelled_by = who if outcome == "refused" else ""
            self.stored_order = replace(self.stored_order, outcome=IntentOutcome(outcome), sentence=sentence, cancelled_by=cancelled_by)
        return await self.order(group, identity)

    async def receive(self, message: AlertMessage) -> MatchedAlerts:
        await self._inject_failure()
        self.calls += [alert.name for alert in message.alerts]
        return MatchedAlerts({("shop-hangs", "edge1"): "ShopDown"}, ("DiskFull names no node",))

    async def runs(self) -> tuple[RemediationStatus, ...]:
        await self._inject_failure()
        return self.remediation_runs

    async def pause(self, operator: str, reason: str, *, is_paused: bool) -> None:
        await self._inject_failure()
        self.calls.append(f"{operator}: {reason}, {is_paused}")

    async def approve(self, identity: str, operator: str) -> None:
        await self._inject_failure()
        self.calls.append(f"{operator} agrees to {identity}")

    def forward_sentinel_event(self, master: str, sentence: str) -> tuple[str, ...]:
        self.calls.append(sentence)
        return ("cache",) if master in ("", "mymaster") else ()

    async def _inject_failure(self) -> None:
        if self.hangs:
            await asyncio.Event().wait()
        if self.error is not None:
            raise self.error


@asynccontextmanager
async def serving(fake_agent: FakeAgent, access: Access | None = None, tls: ApiTls | None = None) -> AsyncIterator[int]:
    """Serve the fake agent with the real server on a loopback port, as the agent does, and yield the port."""
    metrics = Metrics()
    metrics.set_subjects([CheckKey("pg-alive", "postgres", "liveness")], ["pg-main"])
    server = await serve(make_app(fake_agent.sources, metrics, access or Access()), "127.0.0.1", 0, tls)
    try:
        yield server.port
    finally:
        await server.close()


@dataclass(frozen=True, slots=True)
class HttpResponse:
    """An HTTP response."""

    status: int
    body: bytes
    headers: Mapping[str, str]


async def http_request(port: int, path: str, method: str = "GET", **options: object) -> HttpResponse:
    """Send one request. `options` are passed to aiohttp."""
    timeout = aiohttp.ClientTimeout(total=WAIT_LIMIT_S)
    async with (
        aiohttp.ClientSession(timeout=timeout, trust_env=False) as session,
        session.request(method, f"http://127.0.0.1:{port}{path}", **options) as response,  # type: ignore[arg-type]
    ):
        return HttpResponse(response.status, await response.read(), response.headers)
