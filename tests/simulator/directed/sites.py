"""Directed schedules for groups in three sites with one Consul, and in two sites with one each."""

from collections.abc import Callable
from dataclasses import replace

from agent.decision.group import Durability, GroupSpec, SyncStandby
from agent.decision.operator.order import ASSUME_DOWN_AFTER_S, OrderKind, OrderRequest
from agent.decision.replication.durability import STABLE_STREAMING_S
from agent.decision.view import IntentKind
from tests.simulator.consul import Interception
from tests.simulator.directed.scenario import Scenario, Script, writes_lease
from tests.simulator.directed.schedule import SPEC_WITH_WITNESS, directed, directed_plan
from tests.simulator.engines import EngineName, with_engine
from tests.simulator.host import Host
from tests.simulator.losses import NO_SILENT_LOSS as SILENT_LOSS
from tests.simulator.network import MAX_RETRANSMIT_AGE_S, RETRANSMIT_DELAY_S
from tests.simulator.plan import CONSUL_NAMES, Plan, base_spec
from tests.simulator.site_faults import EAST, WEST, WEST_CONSUL, hosts_in, in_three_sites, in_two_sites, links_of

PROGRESS_AFTER_HEAL = "progress-after-heal"
FAILOVER_DELAY_S = 30.0


def _require_primary(scenario: Scenario) -> Host:
    leader = scenario.world.primary()
    scenario.expect(leader, PROGRESS_AFTER_HEAL, "there is no primary")
    assert leader is not None
    return leader


def _expect_primary_in(scenario: Scenario, site: str, within_s: float = 20.0) -> Script:
    def has_primary() -> bool:
        return any(host.database.is_serving for host in hosts_in(scenario.world, site))

    yield from scenario.wait_until(has_primary, within_s)
    scenario.expect(has_primary(), PROGRESS_AFTER_HEAL, f"site {site} has no primary")


def _cut_off(scenario: Scenario, site: str) -> None:
    scenario.world.network.cuts.update(links_of(scenario.world, site))
    scenario.world.on_topology_change()


def _reconnect(scenario: Scenario) -> None:
    scenario.world.network.heal()
    scenario.world.on_topology_change()


def _set_power(scenario: Scenario, site: str, *, on: bool) -> None:
    for host in hosts_in(scenario.world, site):
        (host.power_on if on else host.power_off)()


def _sync_site(scenario: Scenario) -> str | None:
    record = scenario.record
    return scenario.world.hosts[record.sync_set[0]].site if record is not None and record.sync_set else None


# ------------------------------------------------------------------ three sites


def isolate_then_lose_site(scenario: Scenario) -> Script:
    """Cut the leader's site off for less than failover_delay, and later power it off."""
    yield from scenario.wait_until_stable()
    if scenario.world.plan.spec.durability is Durability.SYNC:  # the local standby may have been the first to stream
        yield from scenario.wait_until(lambda: _sync_site(scenario) == WEST, STABLE_STREAMING_S + 5)
    _cut_off(scenario, EAST)
    yield FAILOVER_DELAY_S - 8
    _reconnect(scenario)
    yield from _expect_primary_in(scenario, EAST)
    yield from scenario.wait_until_stable()
    yield 1.0  # no standby is eligible until it has the commits that the restart made visible
    _set_power(scenario, EAST, on=False)
    yield from _expect_primary_in(scenario, WEST, FAILOVER_DELAY_S + 15)


def crash_primary_and_expect_same_site(scenario: Scenario) -> Script:
    """Crash the primary, and expect the next one in the same site, although the other member there is slow or not eligible."""
    yield from scenario.wait_until_stable()
    leader = _require_primary(scenario)
    scenario.inject_fault("freeze_agent", next(host for host in scenario.world.members if host.site == EAST and host is not leader), 1.5)
    leader.kill_service("it crashed")
    yield from _expect_primary_in(scenario, EAST)


def _power_off_local_standby(scenario: Scenario) -> Script:
    yield from scenario.wait_until_stable()
    leader = _require_primary(scenario)
    next(host for host in scenario.world.members if host.site == EAST and host is not leader).power_off()
    yield 6.0


# ------------------------------------------------------------------ two sites


def _wait_for_primary_in_east(scenario: Scenario) -> Script:
    yield from _expect_primary_in(scenario, EAST)
    yield from scenario.wait_until_stable()


def _recover_west(scenario: Scenario) -> Script:
    """Recover the group in the west site, by running the command that `status` suggests there as soon as it suggests one."""
    west_host = scenario.world.hosts["h4"]
    operator = scenario.world.operator
    yield from scenario.wait_until(lambda: operator.advised_request(west_host) is not None, ASSUME_DOWN_AFTER_S + 10)
    request = operator.advised_request(west_host)
    scenario.expect(request, PROGRESS_AFTER_HEAL, "status names no command that recovers the standby site")
    assert request is not None
    operator.run_order(west_host, request)
    yield from _expect_primary_in(scenario, WEST)


def _lose_east_and_recover(scenario: Scenario) -> Script:
    yield from _wait_for_primary_in_east(scenario)
    _cut_off(scenario, EAST)
    yield 1.0
    _set_power(scenario, EAST, on=False)
    yield ASSUME_DOWN_AFTER_S - 2
    yield from _recover_west(scenario)


def _move_to_west_and_back(scenario: Scenario) -> Script:
    yield from _wait_for_primary_in_east(scenario)
    for site in (WEST, EAST):
        scenario.world.operator.switch_site(scenario.rng.choice(scenario.world.voters))
        yield from _expect_primary_in(scenario, site)
        yield from scenario.wait_until_stable()
        yield 3.0


def old_site_finds_no_lease(scenario: Scenario, *, is_restored: bool) -> Script:
    """Recover the group in the west site, and then wipe that site's Consul or, with `is_restored`, restore it to before the recovery.

    The east site can then reach that Consul, while the west site cannot write to it for a while.
    """
    yield from _wait_for_primary_in_east(scenario)
    consul = scenario.world.consuls[WEST]
    backup = consul.store.take_backup()
    yield from _lose_east_and_recover(scenario)
    _set_power(scenario, EAST, on=True)
    yield 12.0
    scenario.intercept(lambda request: request.host.site == WEST, Interception(is_dropped=True), times=3 if is_restored else 30)
    if is_restored:
        scenario.restore_consul(backup)
    else:
        scenario.inject_fault("wipe_consul", scenario.world.hosts["h4"])
    scenario.reconnect(WEST_CONSUL, [host.name for host in hosts_in(scenario.world, EAST)])
    yield 14.0


def old_site_stalls(scenario: Scenario, *, during_promotion: bool) -> Script:
    """Stall east's storage while its agents keep running, and end the stall after west was recovered."""
    yield from _wait_for_primary_in_east(scenario)
    leader = _require_primary(scenario)
    east_hosts = hosts_in(scenario.world, EAST)
    _cut_off(scenario, EAST)
    for host in east_hosts:
        host.is_promotion_stuck = during_promotion
        host.database.is_full = not during_promotion
    leader.kill_service("its storage stalled")
    yield ASSUME_DOWN_AFTER_S - 1
    yield from _recover_west(scenario)
    for host in east_hosts:
        host.is_promotion_stuck = host.database.is_full = False
    yield 15.0


def _recover_west_by_mistake(scenario: Scenario) -> Script:
    """Recover the west site although only the link is down, and east still has a primary."""
    yield from _wait_for_primary_in_east(scenario)
    invariants = scenario.world.invariants
    _cut_off(scenario, EAST)
    yield ASSUME_DOWN_AFTER_S - 1
    invariants.writes.wrongly_assumed_down = _require_primary(scenario)
    invariants.tolerates_split_brain = True
    yield from _recover_west(scenario)
    yield 2.0


def _three_site_plan(duration_s: float, durability: Durability, sync_standby: SyncStandby = SyncStandby.SAME_SITE) -> Callable[[int], Plan]:
    spec = replace(base_spec(), durability=durability)
    return lambda seed: in_three_sites(directed_plan(seed, spec, duration_s=duration_s), sync_standby, FAILOVER_DELAY_S)


def _two_site_plan(
    duration_s: float, spec: GroupSpec = SPEC_WITH_WITNESS, engine: EngineName = EngineName.POSTGRES
) -> Callable[[int], Plan]:
    return lambda seed: replace(
        with_engine(in_two_sites(directed_plan(seed, spec, duration_s=duration_s), 1), engine), runs_everywhere=False
    )


def _without_persistence(seed: int) -> Plan:
    return replace(_two_site_plan(80.0, engine=EngineName.REDIS)(seed), saves_every_s=None, appends=False)


def _with_rare_saves(seed: int) -> Plan:
    return replace(_two_site_plan(115.0, engine=EngineName.REDIS)(seed), saves_every_s=10.0, appends=False, consul_apart=True)


def _with_appendonly(seed: int) -> Plan:
    """Return a plan in `async`, because `sync` promotes no member while a replica is down."""
    plan = with_engine(_three_site_plan(45.0, ASYNC)(seed), EngineName.REDIS)
    return replace(plan, spec=replace(plan.spec, keeps_confirmed_writes=False, durability=ASYNC), appends=True, runs_everywhere=False)


ASYNC = Durability.ASYNC
SYNC = Durability.SYNC
OTHER_SITE = SyncStandby.OTHER_SITE
ONE_MEMBER = replace(base_spec(), members={"h1": base_spec().members["h1"]}, witnesses=("h2",), durability=ASYNC)


@directed("site-isolated", plan=_three_site_plan(85.0, ASYNC))
def site_isolated(scenario: Scenario) -> Script:
    """The leader's site is cut off, and later lost."""
    return isolate_then_lose_site(scenario)


@directed("site-isolated-without-a-suspension", plan=_three_site_plan(115.0, SYNC, OTHER_SITE))
def site_isolated_without_a_suspension(scenario: Scenario) -> Script:
    """The leader's site is cut off and later lost. Its watchdog can only kill, so the leader has to reacquire its lease in between."""
    scenario.deny_suspension()
    return isolate_then_lose_site(scenario)


@directed("site-isolated-sync", plan=_three_site_plan(115.0, SYNC, OTHER_SITE))
def site_isolated_sync(scenario: Scenario) -> Script:
    """The leader's site is cut off and later lost, with the synchronous standby in the other site."""
    return isolate_then_lose_site(scenario)


@directed("site-host-lost-sync", plan=_three_site_plan(75.0, SYNC, OTHER_SITE))
def host_is_lost_with_remote_candidate(scenario: Scenario) -> Script:
    """The primary's host is lost while its site stays reachable, and the only candidate is in the other site."""
    yield from scenario.wait_until_stable()
    yield from scenario.wait_until(lambda: _sync_site(scenario) == WEST, STABLE_STREAMING_S + 5)
    yield 1.0
    _require_primary(scenario).power_off()
    yield from _expect_primary_in(scenario, WEST, 10.0)


@directed("site-host-lost", plan=_three_site_plan(28.0, ASYNC))
def host_is_lost_with_slow_local_standby(scenario: Scenario) -> Script:
    """The primary's host is lost, and its site's standby stalls after it has voted."""
    yield from scenario.wait_until_stable()
    leader = _require_primary(scenario)
    local_standby = next(host for host in scenario.world.members if host.site == EAST and host is not leader)
    leader.power_off()
    yield scenario.world.plan.spec.terms.takeover_wait_s - 1.5
    scenario.inject_fault("freeze_agent", local_standby, 2.0)
    yield from _expect_primary_in(scenario, EAST)


@directed("site-crash", plan=_three_site_plan(28.0, ASYNC))
def primary_crashes_with_slow_local_standby(scenario: Scenario) -> Script:
    """The primary crashes, and its site's standby is slow."""
    return crash_primary_and_expect_same_site(scenario)


@directed("site-crash-sync", plan=_three_site_plan(28.0, SYNC, OTHER_SITE))
def primary_crashes_with_remote_candidate(scenario: Scenario) -> Script:
    """The primary crashes, and the only candidate is in the other site."""
    return crash_primary_and_expect_same_site(scenario)


@directed("site-switchover", plan=_three_site_plan(32.0, ASYNC))
def switchover_stays_in_the_site(scenario: Scenario) -> Script:
    """A switchover names no target, and the other site seems to be ahead.

    The standby in the leader's site seems to be behind, because its heartbeat is late.
    """
    yield from scenario.wait_until_stable()
    leader = _require_primary(scenario)
    yield 2.0
    scenario.inject_fault("freeze_agent", next(host for host in scenario.world.members if host.site == EAST and host is not leader), 1.5)
    yield 0.9
    scenario.submit_request(IntentKind.SWITCHOVER)
    yield from scenario.wait_until(lambda: not leader.database.is_serving)
    yield from _expect_primary_in(scenario, EAST)


@directed("site-redis-reloads", plan=_with_appendonly)
def redis_reloads_in_its_site(scenario: Scenario) -> Script:
    """Redis is fenced, and every candidate is in the other site.

    The leader's site is cut off briefly, and its append-only file has writes that the other site lacks.
    """
    scenario.deny_suspension()
    yield from _power_off_local_standby(scenario)
    _cut_off(scenario, EAST)
    yield 12.0
    _reconnect(scenario)
    yield from _expect_primary_in(scenario, EAST, 12.0)


@directed("site-redis-crash", plan=_with_appendonly)
def redis_reloads_only_once(scenario: Scenario) -> Script:
    """Redis crashes, and comes back with less data.

    The leader crashes under write load, so its file is not known to have all that the other site has.
    """
    yield from _power_off_local_standby(scenario)
    _require_primary(scenario).kill_service("it crashed")
    yield from scenario.wait_until(lambda: scenario.world.primary() is not None, 6.0)
    scenario.expect(scenario.world.primary(), PROGRESS_AFTER_HEAL, "the leader restarts its service again and again")


@directed("sync-standby-returns", plan=_three_site_plan(95.0, SYNC))
def sync_standby_returns(scenario: Scenario) -> Script:
    """The preferred synchronous standby restarts."""
    yield from scenario.wait_until_stable()
    yield from scenario.wait_until(lambda: _sync_site(scenario) == EAST, STABLE_STREAMING_S + 2)  # the other may have connected first
    _, standby, _ = scenario.hosts_by_role()
    scenario.expect(standby.site == EAST, PROGRESS_AFTER_HEAL, "the synchronous standby is not in the leader's site")
    standby.power_off()
    yield from scenario.wait_until(lambda: _sync_site(scenario) == WEST)
    standby.power_on()
    yield STABLE_STREAMING_S / 2
    scenario.expect(_sync_site(scenario) == WEST, PROGRESS_AFTER_HEAL, "a standby that has only just come back is synchronous")
    yield from scenario.wait_until(lambda: _sync_site(scenario) == EAST, STABLE_STREAMING_S)
    scenario.expect(_sync_site(scenario) == EAST, PROGRESS_AFTER_HEAL, "the synchronous standby did not return to its site")


@directed("site-switchover-sync", plan=_three_site_plan(60.0, SYNC))
def switchover_to_the_other_site(scenario: Scenario) -> Script:
    """A switchover names a standby in the other site, and the primary is slow to stop.

    Meanwhile the standby in the leader's site, which `sync_standby` prefers, could become synchronous again.
    """
    yield from scenario.wait_until_stable()
    yield STABLE_STREAMING_S + 2
    leader, local_standby, _ = scenario.hosts_by_role()
    scenario.keep_frozen(local_standby, 2.5)  # a clean stop waits for it
    scenario.submit_request(IntentKind.SWITCHOVER, hosts_in(scenario.world, WEST)[0].name)
    yield from scenario.wait_until(lambda: not leader.database.is_serving, 8.0)
    yield from _expect_primary_in(scenario, WEST, 5.0)


@directed("there-and-back", plan=_two_site_plan(55.0))
def move_to_other_site_and_back(scenario: Scenario) -> Script:
    """The group moves to the other site and back.

    A failover follows the two planned moves, and must stay in the active site.
    """
    yield from _move_to_west_and_back(scenario)
    _require_primary(scenario).power_off()
    yield from _expect_primary_in(scenario, EAST)


@directed("first-move-interrupted", plan=_two_site_plan(45.0))
def first_move_is_interrupted(scenario: Scenario) -> Script:
    """A move fails before the group was bootstrapped.

    A recovery in the other site is ordered before the bootstrap. The named member changes to its own coordinator, and loses power before
    it has a lease.
    """
    world = scenario.world
    west_host = scenario.world.hosts["h4"]
    world.consuls[WEST].interceptors.append(lambda request: Interception(is_dropped=True) if writes_lease(request, west_host) else None)
    yield 2.0
    world.operator.run_order(west_host, OrderRequest(OrderKind.RECOVER, west_host.name))
    yield from scenario.wait_until(lambda: west_host.agent is not None and west_host.agent.runtime_state.group.active_site == WEST)
    west_host.power_off()
    yield 2.0
    west_host.power_on()
    yield from _expect_primary_in(scenario, EAST)


@directed("recovery-after-failback", plan=_two_site_plan(70.0))
def recovery_after_a_failback(scenario: Scenario) -> Script:
    """The group needs a recovery after it has moved to the other site and back.

    The nodes still have their sessions in the coordinator to which they return.
    """
    yield from _move_to_west_and_back(scenario)
    scenario.inject_fault("overwrite_key", _require_primary(scenario))
    yield from scenario.wait_until(lambda: scenario.world.primary() is None)
    scenario.world.operator.follow_advice(20.0)
    yield from _expect_primary_in(scenario, EAST)


@directed("active-site-empty", plan=_without_persistence)
def active_site_restarts_empty(scenario: Scenario) -> Script:
    """Only the standby site still has the data.

    Every Redis in the active site loses its data at once, so `status` must name the member in the standby site.
    """
    yield from _wait_for_primary_in_east(scenario)
    yield 2.0
    for host in hosts_in(scenario.world, EAST):
        host.kill_service("its storage stalled")
    yield from _recover_west(scenario)


@directed("link-fails-first", plan=_two_site_plan(105.0))
def link_fails_first(scenario: Scenario) -> Script:
    """The active site is cut off, keeps serving its clients for a while, and is then lost."""
    yield from _wait_for_primary_in_east(scenario)
    _cut_off(scenario, EAST)
    yield scenario.rng.uniform(10.0, 20.0)
    _set_power(scenario, EAST, on=False)
    yield ASSUME_DOWN_AFTER_S - 2
    yield from _recover_west(scenario)


@directed("site-lost-with-lag", plan=_two_site_plan(105.0, engine=EngineName.REDIS))
def replica_lags_when_east_is_lost(scenario: Scenario) -> Script:
    """The active site is lost while the standby site's replica lags.

    The Redis in the west site is connected until the end, but the data that it receives is old.
    """
    yield from _wait_for_primary_in_east(scenario)
    scenario.world.plan = replace(scenario.world.plan, stream_share=0.0)
    yield scenario.rng.uniform(10.0, 20.0)
    _set_power(scenario, EAST, on=False)
    scenario.world.plan = replace(scenario.world.plan, stream_share=0.9)
    yield ASSUME_DOWN_AFTER_S - 2
    yield from _recover_west(scenario)


@directed("old-site-boots", plan=_two_site_plan(105.0))
def old_site_boots(scenario: Scenario) -> Script:
    """The lost site boots while the link is still down."""
    yield from _lose_east_and_recover(scenario)
    _set_power(scenario, EAST, on=True)
    yield 20.0
    scenario.expect(scenario.world.situation_of("h1") == "awaiting_site", PROGRESS_AFTER_HEAL, "the old site does not say that it waits")


@directed("standby-breaks-during-a-move", plan=lambda seed: replace(_two_site_plan(60.0, engine=EngineName.REDIS)(seed), appends=True))
def standby_breaks_during_a_move(scenario: Scenario) -> Script:
    """While the primary stops for a planned move, its local replica reboots with a damaged file."""
    yield from _wait_for_primary_in_east(scenario)
    leader = _require_primary(scenario)
    standby = next(host for host in scenario.world.members if host.site == EAST and host is not leader)
    scenario.at_step("StopService", "stop", lambda host: scenario.inject_fault("damage_data", standby) if host is leader else None)
    scenario.world.operator.switch_site(leader)
    yield from scenario.wait_until(lambda: not leader.database.is_serving)
    yield from scenario.expect_primary("the move waits for a member that does not start", within_s=35.0)


@directed("suspended-site-returns", plan=_two_site_plan(105.0))
def suspended_site_returns(scenario: Scenario) -> Script:
    """The machines of the active site are paused, and run again after the other site was recovered. The link is still down."""
    yield from _wait_for_primary_in_east(scenario)
    _cut_off(scenario, EAST)
    yield scenario.world.plan.spec.terms.ttl_s / 2
    for host in hosts_in(scenario.world, EAST):
        host.freeze()
    yield ASSUME_DOWN_AFTER_S - 2
    yield from _recover_west(scenario)
    for host in hosts_in(scenario.world, EAST):
        host.thaw()
    yield 10.0


@directed("standby-consul-wiped", plan=_two_site_plan(115.0))
def standby_consul_wiped(scenario: Scenario) -> Script:
    """The lost site boots, and finds an empty Consul in the other site."""
    return old_site_finds_no_lease(scenario, is_restored=False)


@directed("standby-consul-restored", plan=_two_site_plan(115.0))
def standby_consul_restored(scenario: Scenario) -> Script:
    """The lost site boots, and finds the other site's Consul restored to before the recovery."""
    return old_site_finds_no_lease(scenario, is_restored=True)


@directed("old-site-stalls", plan=_two_site_plan(100.0, ONE_MEMBER))
def old_site_storage_returns(scenario: Scenario) -> Script:
    """The lost site's storage comes back after the other site was recovered."""
    return old_site_stalls(scenario, during_promotion=False)


@directed("old-site-promotes", plan=_two_site_plan(100.0, ONE_MEMBER))
def old_site_promotes(scenario: Scenario) -> Script:
    """A promotion in the lost site finishes after the other site was recovered."""
    return old_site_stalls(scenario, during_promotion=True)


@directed("standby-site-off", plan=_two_site_plan(165.0))
def standby_site_is_off(scenario: Scenario) -> Script:
    """The standby site is off during a failover and a power cut.

    East fails over by itself long afterwards. After a power cut it needs the operator.
    """
    yield from _wait_for_primary_in_east(scenario)
    _set_power(scenario, WEST, on=False)
    yield ASSUME_DOWN_AFTER_S
    leader = _require_primary(scenario)
    leader.power_off()
    yield from scenario.expect_other_primary(leader, "the active site does not fail over without the standby site")
    _set_power(scenario, EAST, on=False)
    _set_power(scenario, EAST, on=True)
    scenario.world.operator.follow_advice(ASSUME_DOWN_AFTER_S + 20)
    yield from _expect_primary_in(scenario, EAST, ASSUME_DOWN_AFTER_S + 25)


@directed("replica-outlives-recovery", plan=_with_rare_saves)
def replica_outlives_a_recovery(scenario: Scenario) -> Script:
    """An isolated Redis replica has writes that a recovery has abandoned.

    The east site restarts from an old file and is recovered. The Redis in the west site has the later writes, and reaches its upstream
    again before it reaches Consul.
    """
    yield from _wait_for_primary_in_east(scenario)
    yield 15.0 - scenario.world.now_s
    _cut_off(scenario, EAST)
    _set_power(scenario, EAST, on=False)
    _set_power(scenario, EAST, on=True)
    yield ASSUME_DOWN_AFTER_S + 10
    scenario.world.operator.run_order(scenario.world.hosts["h1"], OrderRequest(OrderKind.RECOVER, "h1", (WEST,)))
    yield from _expect_primary_in(scenario, EAST)
    yield 2.0
    scenario.reconnect("h4", ("h1", "h2"))
    yield 3.0
    _reconnect(scenario)
    yield 3.0
    scenario.expect(scenario.world.situation_of("h4") == "diverged", SILENT_LOSS, "the replica with the later writes is not held")


@directed("mistaken-about-the-site", plan=_two_site_plan(100.0))
def partitioned_site_is_assumed_down(scenario: Scenario) -> Script:
    """A site is assumed down although it is only cut off."""
    yield from _recover_west_by_mistake(scenario)
    old_primary = scenario.world.invariants.writes.wrongly_assumed_down
    assert old_primary is not None
    _reconnect(scenario)
    yield 5.0
    scenario.expect(not old_primary.database.is_serving, "single-writer", "the old primary still accepts writes after contact")
    scenario.world.invariants.writes.wrongly_assumed_down = None
    scenario.world.invariants.tolerates_split_brain = False
    yield 10.0
    scenario.expect(scenario.world.situation_of(old_primary.name) == "diverged", SILENT_LOSS, "the old primary is not held")


@directed("stale-site-returns", plan=_two_site_plan(128.0))
def stale_site_returns(scenario: Scenario) -> Script:
    """A site that was recovered by mistake returns much later.

    West was recovered by mistake and has been down since. It has the newer lease, but the older data.
    """
    yield from _recover_west_by_mistake(scenario)
    leader = scenario.world.invariants.writes.wrongly_assumed_down
    assert leader is not None
    generation = leader.database.generation
    _set_power(scenario, WEST, on=False)
    scenario.world.invariants.tolerates_split_brain = False
    scenario.world.needs_operator = True
    yield MAX_RETRANSMIT_AGE_S + max(RETRANSMIT_DELAY_S)  # no announcement of the recovery is in flight any more
    _reconnect(scenario)
    yield 5.0
    _set_power(scenario, WEST, on=True)
    yield 20.0
    scenario.expect(
        leader.database.is_serving and leader.database.generation == generation,
        PROGRESS_AFTER_HEAL,
        "a primary was stopped for a site that had none",
    )


@directed("paused-leader-forgets-its-site", plan=_two_site_plan(40.0))
def paused_leader_loses_its_state_after_a_move(scenario: Scenario) -> Script:
    """The leader of a paused group loses its state directory, and reads the lease of the site that the group has left."""
    yield from _wait_for_primary_in_east(scenario)
    scenario.world.operator.switch_site(scenario.world.hosts["h1"])
    yield from _expect_primary_in(scenario, WEST)
    yield from scenario.wait_until_stable()
    leader = _require_primary(scenario)
    scenario.inject_fault("pause", leader, 20.0)
    yield 3.0
    generation = leader.database.generation
    scenario.partition(leader.name, ["c4"])
    leader.lose_state_directory()
    yield 6.0
    scenario.reconnect(leader.name, ["c4"])
    yield 4.0
    scenario.expect(leader.database.generation == generation, "pause-disarms", "the primary of a paused group was stopped")


@directed("both-sites-recovered", plan=_two_site_plan(118.0))
def both_recovered_at_once(scenario: Scenario) -> Script:
    """Both sites are recovered in the same second.

    After a power cut in east, each site's operator assumes the other down in the same second.
    """
    yield from _wait_for_primary_in_east(scenario)
    world = scenario.world
    leader = _require_primary(scenario)
    _cut_off(scenario, EAST)
    _set_power(scenario, EAST, on=False)
    _set_power(scenario, EAST, on=True)
    yield ASSUME_DOWN_AFTER_S + 10 - world.now_s % 1
    world.invariants.tolerates_split_brain = world.invariants.writes.tolerates_any_loss = True
    # West's operator gives up what h4 lacks. The invariants follow the newest epoch, so they miss that order if east's is the newer one.
    world.invariants.writes.acknowledged &= set(world.hosts["h4"].database.log)
    world.operator.run_order(leader, OrderRequest(OrderKind.RECOVER, leader.name, (WEST,)), confirm_after_s=0.3)
    world.operator.run_order(world.hosts["h4"], OrderRequest(OrderKind.RECOVER, "h4", (EAST,)), confirm_after_s=0.3)
    yield 12.0
    _reconnect(scenario)
    yield 5.0
    scenario.expect(sum(host.database.is_serving for host in world.members) == 1, "single-writer", "neither site gives way")
    loser = world.hosts["h4"] if leader.database.is_serving else leader
    world.operator.run_order(loser, OrderRequest(OrderKind.REINIT, loser.name), confirm_after_s=0.3)
    yield 8.0
    generation = loser.database.generation
    yield 8.0
    scenario.expect(loser.database.generation == generation, PROGRESS_AFTER_HEAL, "a rebuilt member is rebuilt again")


@directed("consent-forgotten", plan=_two_site_plan(40.0, engine=EngineName.SERVICE))
def nodes_restart_after_consenting_to_move(scenario: Scenario) -> Script:
    """Nodes restart after they consent to a move.

    Two nodes consent to a move, lose the link and restart, and see the old primary once more before it stops.
    """
    yield from _wait_for_primary_in_east(scenario)
    world = scenario.world
    leader = _require_primary(scenario)
    west_host = scenario.world.hosts["h4"]
    others = [host for host in world.voters if host.site == EAST and host is not leader]
    scenario.inject_fault("freeze_agent", leader, 2.0)
    world.operator.switch_site(west_host)
    yield from scenario.wait_until(lambda: all(host.agent is not None and bool(host.agent.runtime_state.consent) for host in others))
    yield 0.2
    scenario.partition(west_host.name, [*CONSUL_NAMES, *(host.name for host in others)])
    for host in others:
        scenario.partition(host.name, [WEST_CONSUL])
        host.kill_agent()
    yield from scenario.wait_until(lambda: leader.agent is not None and leader.agent.runtime_state.held_lease is None)
    scenario.partition(leader.name, CONSUL_NAMES)
    yield from _expect_primary_in(scenario, WEST)
    yield 15.0
