"""The explorer's initial state (interleavings.py): a bootstrapped group whose lease every node has just seen renewed.

The leader's clock is as slow, and the others' as fast, as is supported. The tick length puts the protocol's margins between two ticks: if
takeover_wait lacks either fence_budget or the allowance for clock drift, a takeover comes one tick too early.
"""

from dataclasses import dataclass, replace

from agent.coordination.coordinator import Snapshot
from agent.decision.election.quorum import votes_needed
from agent.decision.group import Candidacy, Durability, FenceLayer, GroupSpec, OnCrash
from agent.decision.high_water_mark import HighWaterMark
from agent.decision.lease import RATE_ERROR, HeldLease, LeaseRecord, LeaseState, Terms, encode_record, lease_key
from agent.decision.memory import Memory
from agent.decision.situation import Situation
from agent.decision.transaction import Entry
from agent.decision.view import FenceView, ServiceState
from agent.group.disk.state_directory import GroupState, Writer
from agent.group.runtime_state import GroupRuntimeState
from agent.toolkit.instant import Instant
from agent.watchdog.deadline import Deadline, Moment, Target
from agent.watchdog.deadline import GroupState as WatchdogState
from tests.simulator.postgres import SYSTEM_IDENTIFIER
from tests.simulator.stepped.host_state import Database, HostSettings, HostSnapshot
from tests.simulator.store import Store

GROUP = "g"
TERMS = Terms(2.0, 0.3)
TICK_S = 0.76
"""Three ticks exceed the ttl on the leader's clock. Four exceed takeover_wait on the others' clocks, and three do not."""
RACE_TICK_S = 0.9
"""After two ticks a voter may vote, while the leader's lease is still valid and it can ask for an acknowledgement."""
RENEW_S = 0.7
FAULT_KINDS = frozenset({"crash", "service", "freeze", "cut", "session", "stale", "hold"})
UNREACHED_TIMEOUT_S = 1000.0


@dataclass(frozen=True, slots=True)
class Configuration:
    """The hosts, duration and faults of an exploration. The fault starts before `fault_ticks` and may end at any time."""

    name: str
    spec: GroupSpec
    ticks: int
    fault_ticks: int = 2
    from_tick: int = 0
    """Before this tick there is only one schedule, which runs the urgent steps in a fixed order. From it on, all orders are explored."""
    failsafe: bool = True
    cut_off_host: str | None = None
    """The host that is cut off from the store at the start. It may reconnect at any time, and this does not count as the fault."""
    may_see_primary: frozenset[str] = frozenset()
    """The hosts that may, at any time, begin to see the leader accept writes. Until then no host does."""
    faults: int = 1
    kinds: frozenset[str] = FAULT_KINDS
    fault_targets: frozenset[str] | None = None
    """The hosts that the fault may affect, or None for all. A fault that delays a single message may affect any host."""
    tick_s: float = TICK_S


@dataclass(frozen=True, slots=True)
class InitialState:
    """The initial store, and each host with its clock rate."""

    spec: GroupSpec
    store: Store
    hosts: tuple[tuple[str, float, HostSnapshot], ...]


def make_group_spec(members: tuple[str, ...], witnesses: tuple[str, ...] = ()) -> GroupSpec:
    return GroupSpec(
        name=GROUP,
        engine="postgres",
        members={name: Candidacy(100 - number) for number, name in enumerate(members)},
        witnesses=witnesses,
        terms=TERMS,
        renew_s=RENEW_S,
        patience_s=UNREACHED_TIMEOUT_S,
        durability=Durability.ASYNC,
        max_lag_bytes=10**9,
        on_crash=OnCrash.FAILOVER,
        restart_timeout_s=UNREACHED_TIMEOUT_S,
        sync_timeout_s=UNREACHED_TIMEOUT_S,
        cooldown_s=UNREACHED_TIMEOUT_S,
        required_fences=frozenset({FenceLayer.SEAL, FenceLayer.WATCHDOG}),
        failsafe=True,
    )


def initial_state(configuration: Configuration) -> InitialState:
    """Return the initial state: the first voter holds epoch 1 and is the primary, and the other members follow it."""
    spec = replace(configuration.spec, failsafe=configuration.failsafe)
    holder = spec.voters[0]
    record = LeaseRecord(
        group=GROUP,
        holder=holder,
        incarnation=f"{holder}.0-1",
        epoch=1,
        sequence=1,
        nonce="first",
        terms=spec.terms,
        state=LeaseState.HELD,
        voters=spec.voters,
        votes_needed=votes_needed(len(spec.voters)),
        system_identifier=SYSTEM_IDENTIFIER,
        shared=spec.shared_settings,
    )
    entries = {lease_key(GROUP): Entry(encode_record(record), 10, f"{holder}#0")}
    store = Store(10, entries, {f"{voter}#0" for voter in spec.voters})
    snapshot = Snapshot(store.index, entries)
    hosts = []
    for voter in spec.voters:
        rate = 1 - RATE_ERROR if voter == holder else 1 + RATE_ERROR
        settings = HostSettings(voter, spec, configuration.tick_s, rate, [], may_see_primary=False)
        hosts.append((voter, rate, _initial_host_snapshot(settings, record, snapshot)))
    return InitialState(spec, store, tuple(hosts))


def _initial_host_snapshot(settings: HostSettings, record: LeaseRecord, snapshot: Snapshot) -> HostSnapshot:
    is_leader = settings.name == record.holder
    spec = settings.spec
    name = settings.name
    now = Instant(settings.now_ns(0), settings.now_ns(0))
    deadline = now.after(spec.terms.ttl_s)
    runtime_state = GroupRuntimeState(name, f"{name}.0-1", spec, HighWaterMark(1, 1), session=f"{name}#0")
    runtime_state.apply_snapshot(snapshot, 0, now)
    runtime_state.reads_since = now.after(-spec.terms.takeover_wait_s)  # a node that has just connected would not vote yet
    disk = GroupState(highest=HighWaterMark(1, 1), writer=Writer(f"{name}.0", name, f"{name}.0-1"))
    watchdog_state = WatchdogState(Target("/data", 1000, spec.terms.fence_budget_s))
    if is_leader:
        runtime_state.committed_index = snapshot.index
        runtime_state.held_lease = HeldLease(record, snapshot.index, f"{name}#0", confirmed_sent_at=now, acquired_at=now)
        runtime_state.fences = FenceView(frozenset(), armed_epoch=1, armed_deadline=deadline)
        disk = replace(disk, kept_records=(record,))
        watchdog_state = watchdog_state._replace(
            highest_epoch=1, deadline=Deadline(1, Moment(deadline.boot_ns, deadline.raw_ns), record.nonce)
        )
    database = Database(ServiceState.PRIMARY) if is_leader else Database(ServiceState.STANDBY, upstream=record.holder)
    if settings.is_member:
        runtime_state.service = replace(runtime_state.service, state=database.state, upstream=database.upstream, since=now, sealed=True)
    else:
        database = Database(ServiceState.DOWN)
    return HostSnapshot(
        *(0, 1, True, disk, HighWaterMark(1, 1), watchdog_state, database, 0, False, True, False, None),
        memory=Memory(situation=Situation.UNFORMED),
        persistent_state=disk,
        runtime_state=runtime_state,
    )


_PAIR = make_group_spec(("a", "b"))
_TRIO = make_group_spec(("a", "b"), ("w",))

CONFIGURATIONS: tuple[Configuration, ...] = (
    Configuration("a calm pair, one fault", _PAIR, ticks=6, fault_ticks=1),
    Configuration("vote against promise", _PAIR, cut_off_host="a", from_tick=2, ticks=3, tick_s=RACE_TICK_S, faults=0),
    Configuration("vote against promise, one fault", _PAIR, cut_off_host="a", from_tick=2, ticks=3, tick_s=RACE_TICK_S, fault_ticks=3),
    # With half ticks, the vote is cast before the exploration begins.
    Configuration("taking over", _PAIR, cut_off_host="a", from_tick=6, ticks=8, tick_s=TICK_S / 2, faults=0, failsafe=False),
    Configuration("taking over, one fault", _PAIR, cut_off_host="a", from_tick=4, ticks=5, fault_ticks=5, failsafe=False),
    Configuration(
        "vote against promise, with a witness",
        _TRIO,
        cut_off_host="a",
        from_tick=2,
        ticks=3,
        tick_s=RACE_TICK_S,
        faults=0,
        may_see_primary=frozenset({"w"}),
    ),
    Configuration(
        "taking over, with a witness",
        _TRIO,
        cut_off_host="a",
        from_tick=4,
        ticks=5,
        faults=0,
        failsafe=False,
        may_see_primary=frozenset({"w"}),
    ),
    Configuration(
        "promised, and the voter dies",
        _PAIR,
        cut_off_host="a",
        from_tick=3,
        ticks=5,
        fault_ticks=4,
        kinds=frozenset({"crash"}),
        fault_targets=frozenset({"b"}),
    ),
)
BY_NAME = {configuration.name: configuration for configuration in CONFIGURATIONS}
