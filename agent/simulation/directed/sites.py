"""Directed schedules for groups in three sites with one Consul, and in two sites with one each."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from agent.decision.durability import SETTLED_S
from agent.decision.group import Durability, GroupSpec, SyncStandby
from agent.decision.order import SILENCE_S, OrderKind, OrderRequest
from agent.decision.view import IntentKind
from agent.simulation.consul import Fate
from agent.simulation.directed.schedule import WITH_WITNESS, directed, plan_of
from agent.simulation.directed.stage import Moves, Stage, writes_lease
from agent.simulation.engines import EngineName, turned
from agent.simulation.host import Host
from agent.simulation.losses import NAME as SILENT_LOSS
from agent.simulation.plan import CONSUL_NAMES, Plan, base_spec
from agent.simulation.site_faults import EAST, WEST, WESTERN_CONSUL, hosts_in, in_three_sites, in_two_sites, links_of

PROGRESS = "progress-after-heal"
FAILOVER_DELAY_S = 30.0


def _leader(stage: Stage) -> Host:
    leader = stage.world.primary()
    stage.expect(leader, PROGRESS, "there is no primary")
    assert leader is not None
    return leader


def _leads_in(stage: Stage, site: str, within_s: float = 20.0) -> Moves:
    def serves() -> bool:
        return any(host.database.serves for host in hosts_in(stage.world, site))

    yield from stage.until(serves, within_s)
    stage.expect(serves(), PROGRESS, f"site {site} has no primary")


def _cut_off(stage: Stage, site: str) -> None:
    stage.world.network.cuts.update(links_of(stage.world, site))
    stage.world.changed()


def _reconnect(stage: Stage) -> None:
    stage.world.network.heal()
    stage.world.changed()


def _power(stage: Stage, site: str, *, on: bool) -> None:
    for host in hosts_in(stage.world, site):
        (host.power_on if on else host.power_off)()


def _sync_site(stage: Stage) -> str | None:
    record = stage.record
    return stage.world.hosts[record.sync_set[0]].site if record is not None and record.sync_set else None


# ------------------------------------------------------------------ three sites


def isolated_and_lost(stage: Stage) -> Moves:
    """Cut the leader's site off for less than failover_delay, and later power it off."""
    yield from stage.led()
    yield from stage.until(lambda: stage.world.plan.spec.durability is Durability.ASYNC or _sync_site(stage) == WEST)
    _cut_off(stage, EAST)
    yield FAILOVER_DELAY_S - 8
    _reconnect(stage)
    yield from _leads_in(stage, EAST)
    yield from stage.led()
    _power(stage, EAST, on=False)
    yield from _leads_in(stage, WEST, FAILOVER_DELAY_S + 15)


def crash_stays_in_the_site(stage: Stage) -> Moves:
    """Crash the primary, and expect the next one in the same site, although the other member there is slow or not eligible."""
    yield from stage.led()
    leader = _leader(stage)
    stage.strike("freeze_agent", next(host for host in stage.world.members if host.site == EAST and host is not leader), 1.5)
    leader.kill_service("it crashed")
    yield from _leads_in(stage, EAST)


def _leads_alone_in_its_site(stage: Stage) -> Moves:
    yield from stage.led()
    leader = _leader(stage)
    next(host for host in stage.world.members if host.site == EAST and host is not leader).power_off()
    yield 6.0


# ------------------------------------------------------------------ two sites


def _started(stage: Stage) -> Moves:
    yield from _leads_in(stage, EAST)
    yield from stage.led()


def _recover_west(stage: Stage) -> Moves:
    """Recover the west site with the command that `status` prints there, as soon as it offers one."""
    west = stage.world.hosts["h4"]
    operator = stage.world.operator
    yield from stage.until(lambda: operator.advised(west) is not None, SILENCE_S + 10)
    request = operator.advised(west)
    stage.expect(request, PROGRESS, "status names no command that recovers the standby site")
    assert request is not None
    operator.type(west, request)
    yield from _leads_in(stage, WEST)


def _lose_east_and_recover(stage: Stage) -> Moves:
    yield from _started(stage)
    _cut_off(stage, EAST)
    yield 1.0
    _power(stage, EAST, on=False)
    yield SILENCE_S - 2
    yield from _recover_west(stage)


def _moved_there_and_back(stage: Stage) -> Moves:
    yield from _started(stage)
    for site in (WEST, EAST):
        stage.world.operator.move(stage.rng.choice(stage.world.voters))
        yield from _leads_in(stage, site)
        yield from stage.led()
        yield 3.0


def old_site_finds_no_lease(stage: Stage, *, is_restored: bool) -> Moves:
    """Wipe west's Consul, or restore it to before the recovery. East can then reach it, while west cannot write to it for a while."""
    yield from _started(stage)
    consul = stage.world.consuls[WEST]
    image = consul.store.image()
    yield from _lose_east_and_recover(stage)
    _power(stage, EAST, on=True)
    yield 12.0
    stage.gate(lambda request: request.host.site == WEST, Fate(is_dropped=True), times=3 if is_restored else 30)
    if is_restored:
        stage.restore(image)
    else:
        stage.strike("wipe_consul", stage.world.hosts["h4"])
    stage.join(WESTERN_CONSUL, [host.name for host in hosts_in(stage.world, EAST)])
    yield 14.0


def old_site_stalls(stage: Stage, *, in_its_promotion: bool) -> Moves:
    """Stall east's storage while its agents keep running, and end the stall after west was recovered."""
    yield from _started(stage)
    leader = _leader(stage)
    east = hosts_in(stage.world, EAST)
    _cut_off(stage, EAST)
    for host in east:
        host.is_promotion_stuck = in_its_promotion
        host.database.is_full = not in_its_promotion
    leader.kill_service("its storage stalled")
    yield SILENCE_S - 1
    yield from _recover_west(stage)
    for host in east:
        host.is_promotion_stuck = host.database.is_full = False
    yield 15.0


def _recover_west_by_mistake(stage: Stage) -> Moves:
    """Recover the west site although only the link is down, and east still has a primary."""
    yield from _started(stage)
    invariants = stage.world.invariants
    _cut_off(stage, EAST)
    yield SILENCE_S - 1
    invariants.wrongly_assumed_down = _leader(stage)
    invariants.tolerates_split_brain = True
    yield from _recover_west(stage)
    yield 2.0


def _three(lasts_s: float, durability: Durability, sync_standby: SyncStandby = SyncStandby.SAME_SITE) -> Callable[[int], Plan]:
    spec = replace(base_spec(), durability=durability)
    return lambda seed: in_three_sites(plan_of(seed, spec, lasts_s=lasts_s), sync_standby, FAILOVER_DELAY_S)


def _two(lasts_s: float, spec: GroupSpec = WITH_WITNESS, engine: EngineName = EngineName.POSTGRES) -> Callable[[int], Plan]:
    return lambda seed: replace(turned(in_two_sites(plan_of(seed, spec, lasts_s=lasts_s), 1), engine), runs_everywhere=False)


def _without_persistence(seed: int) -> Plan:
    return replace(_two(80.0, engine=EngineName.REDIS)(seed), saves_every_s=None, appends=False)


def _with_rare_saves(seed: int) -> Plan:
    return replace(_two(115.0, engine=EngineName.REDIS)(seed), saves_every_s=10.0, appends=False, consul_apart=True)


def _with_appendonly(seed: int) -> Plan:
    return replace(turned(_three(45.0, ASYNC)(seed), EngineName.REDIS), appends=True, runs_everywhere=False)


ASYNC = Durability.ASYNC
SYNC = Durability.SYNC
OTHER_SITE = SyncStandby.OTHER_SITE
ONE_MEMBER = replace(base_spec(), members={"h1": base_spec().members["h1"]}, witnesses=("h2",), durability=ASYNC)


@directed("site-isolated", family="sites", plan=_three(85.0, ASYNC))
def site_isolated(stage: Stage) -> Moves:
    """The leader's site is cut off, and later lost."""
    return isolated_and_lost(stage)


@directed("site-isolated-sync", family="sites", plan=_three(85.0, SYNC, OTHER_SITE))
def site_isolated_sync(stage: Stage) -> Moves:
    """The leader's site is cut off and later lost, with the synchronous standby in the other site."""
    return isolated_and_lost(stage)


@directed("site-crash", family="sites", plan=_three(28.0, ASYNC))
def site_crash(stage: Stage) -> Moves:
    """The primary crashes, and its site's standby is slow."""
    return crash_stays_in_the_site(stage)


@directed("site-crash-sync", family="sites", plan=_three(28.0, SYNC, OTHER_SITE))
def site_crash_sync(stage: Stage) -> Moves:
    """The primary crashes, and the only candidate is in the other site."""
    return crash_stays_in_the_site(stage)


@directed("site-switchover", family="sites", plan=_three(32.0, ASYNC))
def switchover_stays_in_the_site(stage: Stage) -> Moves:
    """A switchover names no target, and the other site seems to be ahead.

    The standby in the leader's site seems to be behind, because its heartbeat is late.
    """
    yield from stage.led()
    leader = _leader(stage)
    yield 2.0
    stage.strike("freeze_agent", next(host for host in stage.world.members if host.site == EAST and host is not leader), 1.5)
    yield 0.9
    stage.ask(IntentKind.SWITCHOVER)
    yield from stage.until(lambda: not leader.database.serves)
    yield from _leads_in(stage, EAST)


@directed("site-redis-reloads", family="sites", plan=_with_appendonly)
def redis_reloads_in_its_site(stage: Stage) -> Moves:
    """Redis is fenced, and every candidate is in the other site.

    The leader's site is cut off briefly, and its append-only file has writes that the other site lacks.
    """
    yield from _leads_alone_in_its_site(stage)
    _cut_off(stage, EAST)
    yield 12.0
    _reconnect(stage)
    yield from _leads_in(stage, EAST, 12.0)


@directed("site-redis-crash", family="sites", plan=_with_appendonly)
def redis_reloads_only_once(stage: Stage) -> Moves:
    """Redis crashes, and comes back with less data.

    The leader crashes under write load, so its file is not known to have all that the other site has.
    """
    yield from _leads_alone_in_its_site(stage)
    _leader(stage).kill_service("it crashed")
    yield from stage.until(lambda: stage.world.primary() is not None, 6.0)
    stage.expect(stage.world.primary(), PROGRESS, "the leader restarts its service again and again")


@directed("sync-standby-returns", family="sites", plan=_three(62.0, SYNC))
def sync_standby_returns(stage: Stage) -> Moves:
    """The preferred synchronous standby restarts."""
    yield from stage.led()
    _, standby, _ = stage.cast()
    stage.expect(standby.site == EAST, PROGRESS, "the synchronous standby is not in the leader's site")
    standby.power_off()
    yield from stage.until(lambda: _sync_site(stage) == WEST)
    standby.power_on()
    yield SETTLED_S / 2
    stage.expect(_sync_site(stage) == WEST, PROGRESS, "a standby that has only just come back is synchronous")
    yield from stage.until(lambda: _sync_site(stage) == EAST, SETTLED_S)
    stage.expect(_sync_site(stage) == EAST, PROGRESS, "the synchronous standby did not return to its site")


@directed("there-and-back", family="sites", plan=_two(55.0))
def there_and_back(stage: Stage) -> Moves:
    """The group moves to the other site and back.

    A failover follows the two planned moves, and must stay in the active site.
    """
    yield from _moved_there_and_back(stage)
    _leader(stage).power_off()
    yield from _leads_in(stage, EAST)


@directed("first-move-interrupted", family="sites", plan=_two(45.0))
def first_move_is_interrupted(stage: Stage) -> Moves:
    """A move fails before the group was bootstrapped.

    A move is ordered before the bootstrap. The named member changes to its own coordinator, and loses power before it has a lease.
    """
    world = stage.world
    west = stage.world.hosts["h4"]
    world.consuls[WEST].gates.append(lambda request: Fate(is_dropped=True) if writes_lease(request, west) else None)
    yield 2.0
    world.operator.move(west)
    yield from stage.until(lambda: west.life is not None and west.life.knowledge.group.active_site == WEST)
    west.power_off()
    yield 2.0
    west.power_on()
    yield from _leads_in(stage, EAST)


@directed("recovery-after-failback", family="sites", plan=_two(70.0))
def recovery_after_a_failback(stage: Stage) -> Moves:
    """A recovery follows a move there and back.

    The nodes still have their sessions in the coordinator to which they return.
    """
    yield from _moved_there_and_back(stage)
    stage.strike("overwrite_key", _leader(stage))
    yield from stage.until(lambda: stage.world.primary() is None)
    stage.world.operator.attend(20.0)
    yield from _leads_in(stage, EAST)


@directed("active-site-empty", family="sites", plan=_without_persistence)
def active_site_restarts_empty(stage: Stage) -> Moves:
    """Only the standby site still has the data.

    Every Redis in the active site loses its data at once, so `status` must name the member in the standby site.
    """
    yield from _started(stage)
    yield 2.0
    for host in hosts_in(stage.world, EAST):
        host.kill_service("its storage stalled")
    yield from _recover_west(stage)


@directed("link-fails-first", family="sites", plan=_two(105.0))
def link_fails_first(stage: Stage) -> Moves:
    """The active site is cut off, keeps serving its clients for a while, and is then lost."""
    yield from _started(stage)
    _cut_off(stage, EAST)
    yield stage.rng.uniform(10.0, 20.0)
    _power(stage, EAST, on=False)
    yield SILENCE_S - 2
    yield from _recover_west(stage)


@directed("site-lost-with-lag", family="sites", plan=_two(105.0, engine=EngineName.REDIS))
def replica_lags_when_east_is_lost(stage: Stage) -> Moves:
    """The active site is lost while the other one lags.

    West's Redis is connected until the end, but what it receives is old.
    """
    yield from _started(stage)
    stage.world.plan = replace(stage.world.plan, stream_share=0.0)
    yield stage.rng.uniform(10.0, 20.0)
    _power(stage, EAST, on=False)
    stage.world.plan = replace(stage.world.plan, stream_share=0.9)
    yield SILENCE_S - 2
    yield from _recover_west(stage)


@directed("old-site-boots", family="sites", plan=_two(105.0))
def old_site_boots(stage: Stage) -> Moves:
    """The lost site boots while the link is still down."""
    yield from _lose_east_and_recover(stage)
    _power(stage, EAST, on=True)
    yield 20.0
    stage.expect(stage.world.situation_of("h1") == "awaiting_site", PROGRESS, "the old site does not say that it waits")


@directed("standby-consul-wiped", family="sites", plan=_two(115.0))
def standby_consul_wiped(stage: Stage) -> Moves:
    """The lost site boots, and finds an empty Consul in the other site."""
    return old_site_finds_no_lease(stage, is_restored=False)


@directed("standby-consul-restored", family="sites", plan=_two(115.0))
def standby_consul_restored(stage: Stage) -> Moves:
    """The lost site boots, and finds the other site's Consul restored to before the recovery."""
    return old_site_finds_no_lease(stage, is_restored=True)


@directed("old-site-stalls", family="sites", plan=_two(100.0, ONE_MEMBER))
def old_site_stalls_schedule(stage: Stage) -> Moves:
    """The lost site's storage comes back after the other site was recovered."""
    return old_site_stalls(stage, in_its_promotion=False)


@directed("old-site-promotes", family="sites", plan=_two(100.0, ONE_MEMBER))
def old_site_promotes(stage: Stage) -> Moves:
    """A promotion in the lost site finishes after the other site was recovered."""
    return old_site_stalls(stage, in_its_promotion=True)


@directed("standby-site-off", family="sites", plan=_two(165.0))
def standby_site_is_off(stage: Stage) -> Moves:
    """The standby site is off during a failover and a power cut.

    East fails over by itself long afterwards. After a power cut it needs the operator.
    """
    yield from _started(stage)
    _power(stage, WEST, on=False)
    yield SILENCE_S
    leader = _leader(stage)
    leader.power_off()
    yield from stage.another_leads(leader, "the active site does not fail over without the standby site")
    _power(stage, EAST, on=False)
    _power(stage, EAST, on=True)
    stage.world.operator.attend(SILENCE_S + 20)
    yield from _leads_in(stage, EAST, SILENCE_S + 25)


@directed("replica-outlives-recovery", family="sites", plan=_with_rare_saves)
def replica_outlives_a_recovery(stage: Stage) -> Moves:
    """A cut-off Redis has writes that were given up.

    East restarts from an old file and is recovered. West's Redis has the later writes, and reaches its upstream before Consul.
    """
    yield from _started(stage)
    yield 15.0 - stage.world.now_s
    _cut_off(stage, EAST)
    _power(stage, EAST, on=False)
    _power(stage, EAST, on=True)
    yield SILENCE_S + 10
    stage.world.operator.type(stage.world.hosts["h1"], OrderRequest(OrderKind.RECOVER, "h1", (WEST,)))
    yield from _leads_in(stage, EAST)
    yield 2.0
    stage.join("h4", ("h1", "h2"))
    yield 3.0
    _reconnect(stage)
    yield 3.0
    stage.expect(stage.world.situation_of("h4") == "diverged", SILENT_LOSS, "the replica with the later writes is not held")


@directed("mistaken-about-the-site", family="sites", plan=_two(100.0))
def mistaken_about_the_site(stage: Stage) -> Moves:
    """A site is assumed down although it is only cut off."""
    yield from _recover_west_by_mistake(stage)
    old = stage.world.invariants.wrongly_assumed_down
    assert old is not None
    _reconnect(stage)
    yield 5.0
    stage.expect(not old.database.serves, "single-writer", "the old primary still accepts writes after contact")
    stage.world.invariants.wrongly_assumed_down = None
    stage.world.invariants.tolerates_split_brain = False
    yield 10.0
    stage.expect(stage.world.situation_of(old.name) == "diverged", SILENT_LOSS, "the old primary is not held")


@directed("stale-site-returns", family="sites", plan=_two(113.0))
def stale_site_returns(stage: Stage) -> Moves:
    """A site that was recovered by mistake returns much later.

    West was recovered by mistake and has been down since. It has the newer lease, but the older data.
    """
    yield from _recover_west_by_mistake(stage)
    leader = stage.world.invariants.wrongly_assumed_down
    assert leader is not None
    life = leader.database.life
    _power(stage, WEST, on=False)
    stage.world.invariants.tolerates_split_brain = False
    stage.world.needs_person = True
    yield 3.0  # no announcement of the recovery is in flight any more
    _reconnect(stage)
    yield 5.0
    _power(stage, WEST, on=True)
    yield 20.0
    stage.expect(leader.database.serves and leader.database.life == life, PROGRESS, "a primary was stopped for a site that had none")


@directed("both-sites-recovered", family="sites", plan=_two(102.0))
def both_recovered_at_once(stage: Stage) -> Moves:
    """Both sites are recovered in the same second.

    After a power cut in east, each site's operator assumes the other down in the same second.
    """
    yield from _started(stage)
    world = stage.world
    leader = _leader(stage)
    _cut_off(stage, EAST)
    _power(stage, EAST, on=False)
    _power(stage, EAST, on=True)
    yield SILENCE_S + 10 - world.now_s % 1
    world.invariants.tolerates_split_brain = world.invariants.tolerates_any_loss = True
    world.operator.type(leader, OrderRequest(OrderKind.RECOVER, leader.name, (WEST,)), think_s=0.3)
    world.operator.type(world.hosts["h4"], OrderRequest(OrderKind.RECOVER, "h4", (EAST,)), think_s=0.3)
    yield 12.0
    _reconnect(stage)
    yield 5.0
    stage.expect(sum(host.database.serves for host in world.members) == 1, "single-writer", "neither site gives way")


@directed("consent-forgotten", family="sites", plan=_two(40.0, engine=EngineName.SERVICE))
def consent_is_forgotten(stage: Stage) -> Moves:
    """Nodes restart after they consent to a move.

    Two nodes consent to a move, lose the link and restart, and see the old primary once more before it stops.
    """
    yield from _started(stage)
    world = stage.world
    leader = _leader(stage)
    west = stage.world.hosts["h4"]
    others = [host for host in world.voters if host.site == EAST and host is not leader]
    stage.strike("freeze_agent", leader, 2.0)
    world.operator.move(west)
    yield from stage.until(lambda: all(host.life is not None and bool(host.life.knowledge.consent) for host in others))
    yield 0.2
    stage.part(west.name, [*CONSUL_NAMES, *(host.name for host in others)])
    for host in others:
        stage.part(host.name, [WESTERN_CONSUL])
        host.kill_agent()
    yield from stage.until(lambda: leader.life is not None and leader.life.knowledge.tenure is None)
    stage.part(leader.name, CONSUL_NAMES)
    yield from _leads_in(stage, WEST)
    yield 15.0
