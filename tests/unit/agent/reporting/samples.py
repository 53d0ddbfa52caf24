"""Sample views and documents for tests to modify: a healthy group of three nodes, as its leader pg1 sees it."""

from dataclasses import replace

from agent.daemon.status_service import complete_status
from agent.decision.findings import Finding
from agent.decision.group import Candidacy, Durability, FenceLayer, GroupSpec, OnCrash
from agent.decision.lease import HeldLease, LeaseRecord, LeaseState, ObservedLease, Position, Terms
from agent.decision.transaction import Entry
from agent.decision.view import CoordinationView, FenceView, LeaseView, MemberView, ServiceState, ServiceView, View
from agent.reporting.group_status import build_group_status
from agent.reporting.group_watch import GroupWatch
from agent.reporting.status import (
    CheckStatus,
    CloudspacePlace,
    CoordinationStatus,
    GateStatus,
    GroupStatus,
    HaStatus,
    NeedStatus,
    StatusDocument,
)
from agent.toolkit.instant import NANOSECONDS, Instant

WALL_S = 1_800_000_000.0
TERMS = Terms(ttl_s=5.0, fence_budget_s=0.5)


class ManualClock:
    """A clock that advances only when a test sets `instant`."""

    def __init__(self) -> None:
        self.instant = at(100)
        self.nonces = 0

    def now(self) -> Instant:
        return self.instant

    def wall_s(self) -> float:
        return WALL_S

    def nonce(self) -> str:
        self.nonces += 1
        return f"{self.nonces:016x}"

    def fraction(self) -> float:
        return 0.5


def at(seconds: float) -> Instant:
    return Instant(round(seconds * NANOSECONDS), round(seconds * NANOSECONDS))


NOW = at(100)


def group_spec() -> GroupSpec:
    return GroupSpec(
        name="pg-main",
        engine="postgres",
        members={"pg1": Candidacy(), "pg2": Candidacy()},
        witnesses=("edge1",),
        terms=TERMS,
        renew_s=1.0,
        patience_s=10.0,
        durability=Durability.SYNC,
        max_lag_bytes=1 << 20,
        on_crash=OnCrash.FAILOVER,
        restart_timeout_s=10.0,
        sync_timeout_s=3.0,
        cooldown_s=60.0,
        required_fences=frozenset({FenceLayer.SEAL, FenceLayer.WATCHDOG}),
    )


def record() -> LeaseRecord:
    return LeaseRecord(
        group="pg-main",
        holder="pg1",
        incarnation="boot-1",
        epoch=3,
        sequence=40,
        nonce="n40",
        terms=TERMS,
        state=LeaseState.HELD,
        voters=("edge1", "pg1", "pg2"),
        votes_needed=2,
        sync_set=("pg2",),
    )


def member(name: str, state: ServiceState, lsn: int, upstream: str | None = None) -> MemberView:
    position = Position(2, lsn)
    return MemberView(name, NOW.after(-0.4), f"{name}-life", state, position, upstream=upstream, receiving=upstream is not None)


def lease(lease_record: LeaseRecord) -> LeaseView:
    observed_lease = ObservedLease(lease_record.epoch, lease_record.sequence, 7, NOW.after(-0.3), 5.6, 5.6)
    return LeaseView(exists=True, record=lease_record, entry=Entry(b"{}", 7, "s1"), observed_lease=observed_lease)


def leading_view() -> View:
    return View(
        node="pg1",
        incarnation="pg1-life",
        group=group_spec(),
        coordination=CoordinationView(last_read_at=NOW.after(-0.1), session="s1", connected_since=NOW.after(-60.0)),
        lease=lease(record()),
        held_lease=HeldLease(record(), 7, "s1", confirmed_sent_at=NOW.after(-1.0)),
        service=ServiceView(ServiceState.PRIMARY, polled_at=NOW.after(-0.1), position=Position(2, 0x3000148), sealed=True),
        fences=FenceView(
            frozenset({FenceLayer.SEAL, FenceLayer.WATCHDOG}), watchdog_alive=True, armed_epoch=3, armed_deadline=NOW.after(3.5)
        ),
        members={
            "pg1": member("pg1", ServiceState.PRIMARY, 0x3000148),
            "pg2": member("pg2", ServiceState.STANDBY, 0x3000100, upstream="pg1"),
            "edge1": MemberView("edge1", NOW.after(-0.4), "edge1-life", ServiceState.UNKNOWN),
        },
    )


def renewed(view: View, now: Instant) -> View:
    """Return the leader's view just after a renewal."""
    return replace(view, held_lease=replace(view.held_lease, confirmed_sent_at=now))


def check_status(name: str = "pg-alive", kind: str = "postgres", status: str = "healthy", part: str = "") -> CheckStatus:
    return CheckStatus(
        name,
        kind,
        "liveness",
        status,
        f"{name} says so",
        WALL_S - 60,
        0.002,
        WALL_S - 1,
        5.0,
        part=part or {"postgres": "database"}.get(kind, ""),
    )


def gate_closed() -> GateStatus:
    blocking = NeedStatus(
        "west",
        "not well",
        blocks=True,
        since_wall_s=WALL_S - 90,
        sentence="pg2 reports unhealthy: no answer",
        todo="To re-run the check on pg2: quorate check west",
        suggests_rerun=True,
    )
    needs = (blocking, NeedStatus("east", "well", blocks=False, since_wall_s=WALL_S - 900))
    return GateStatus("ha", "closed", WALL_S - 90, "west is unhealthy", needs=needs)


def ha() -> HaStatus:
    return HaStatus(
        enabled=True,
        primary=CloudspacePlace("runners", "dfw-1", "runners-pool"),
        secondary=CloudspacePlace("runners-2", "ord-1", "runners-2-pool"),
        gate_passed=False,
        effective_nodes_per_cloudspace=4,
        differences=("bid is 0.04 in runners and 0.06 in runners-2",),
        available_nodes=(5, 4),
    )


def group_status() -> GroupStatus:
    """Return the status of the sample group, including what a GroupWatch has observed."""
    watch = GroupWatch()
    view = leading_view()
    watch.observe(view, None, NOW, WALL_S)
    return complete_status(watch, build_group_status(view, "leading", "Renew when it is due.", "renew", (), NOW), view, ("pg2",), NOW)


def document() -> StatusDocument:
    return StatusDocument(
        version="0.1.0",
        node="pg1",
        wall_s=WALL_S,
        coordination=CoordinationStatus("a file on this host", up=True, answered_age_s=0.1),
        checks=(check_status(), check_status("gateway", "tcp")),
        groups=(group_status(),),
        gates=(gate_closed(),),
        ha=ha(),
    )


def channel_finding(channel: str, state: str = "failed") -> Finding:
    sentence = f"pg1 cannot deliver notifications to channel {channel}: it answered 500"
    return Finding("channel_delivery", "pg1", state, "warning", subject=channel, sentence=sentence)
