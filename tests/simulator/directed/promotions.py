"""Directed schedules in which a new leader fails to promote. A member with every write must then lead, and no write may be lost."""

from dataclasses import replace

from actions.base import ActionError
from agent.decision.election.candidate import with_only_candidate
from agent.decision.group import Durability
from agent.decision.lease import LeaseState, Terms
from agent.decision.view import IntentKind, ServiceState
from tests.simulator.consul import Interception
from tests.simulator.directed.scenario import Scenario, Script, writes_lease
from tests.simulator.directed.schedule import SPEC_WITH_WITNESS, default_plan, directed, directed_plan
from tests.simulator.engines import EngineName, with_engine
from tests.simulator.host import Host
from tests.simulator.plan import Plan
from tests.simulator.redis import RedisServer

MAX_EPOCHS = 10


def _redis_that_saves(seed: int) -> Plan:
    plan = with_engine(directed_plan(seed, replace(SPEC_WITH_WITNESS, failsafe=False), duration_s=85.0), EngineName.REDIS)
    return replace(plan, saves_every_s=2.0, appends=False)


def _redis_with_one_candidate(seed: int) -> Plan:
    plan = with_engine(directed_plan(seed, with_only_candidate(SPEC_WITH_WITNESS, "h1"), duration_s=30.0), EngineName.REDIS)
    return replace(plan, saves_every_s=None, appends=False)


@directed("retaken-empty", plan=_redis_with_one_candidate)
def empty_redis_reacquires_lease(scenario: Scenario) -> Script:
    """An empty Redis reacquires its lease.

    The leader's host boots with an empty Redis and no state directory. The other member has the data, but is not eligible.
    """
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    holder.power_off()
    scenario.inject_fault("lose_state", holder, 1.0)
    yield 2.0
    holder.power_on()
    yield 20.0
    scenario.world.needs_operator = True


@directed("retaken-while-down", plan=_redis_with_one_candidate)
def stopped_redis_reacquires_lease(scenario: Scenario) -> Script:
    """A leader reacquires its lease while its Redis is down, and again after that has started empty.

    It has lost its state directory. The first of the two epochs reserves no timeline, so the record's promotions do not list it.
    """
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    first_epoch = scenario.world.highest_epoch

    def has_reacquired() -> bool:
        return scenario.world.highest_epoch > first_epoch

    def delay_start(host: Host) -> None:
        if host is holder and not has_reacquired():
            raise ActionError("the schedule delays the start")

    scenario.at_step("StartService", "start", delay_start)
    holder.power_off()
    scenario.inject_fault("lose_state", holder, 1.0)
    yield 2.0
    holder.power_on()
    yield from scenario.wait_until(has_reacquired)
    holder.power_off()
    yield 1.0
    holder.power_on()
    yield 15.0
    scenario.world.needs_operator = True


@directed("back-with-older-data", plan=_redis_that_saves)
def redis_primary_returns_with_older_data(scenario: Scenario) -> Script:
    """The last Redis primary returns with less data.

    It restarts from an old file, after the only Redis with all the data has held the lease and failed to promote several times.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, _ = scenario.hosts_by_role()
    assert isinstance(holder.database, RedisServer)
    yield 3.0
    old_file = holder.database.saved
    yield 3.0
    holder.database.saved = old_file
    promotions_fixed: list[bool] = []

    def fail_promotion(_: Host) -> None:
        if not promotions_fixed:
            raise ActionError("the schedule makes every promotion fail")

    scenario.at_step("PromoteService", "promote", fail_promotion)
    holder.power_off()
    for _ in range(3):
        yield from scenario.wait_until(
            lambda: candidate.agent is not None and candidate.agent.runtime_state.held_lease is not None and candidate.database.is_running
        )
        yield 3.0
        scenario.partition_from_consul(candidate)
        yield from scenario.wait_until(lambda: not candidate.database.is_running)
        scenario.reconnect(candidate.name, scenario.world.consul.servers)
    holder.power_on()
    yield from scenario.wait_until(lambda: scenario.record is not None and scenario.record.is_cleanly_released, 30.0)
    promotions_fixed.append(True)
    yield from scenario.wait_until(lambda: scenario.record is not None and scenario.record.holder == holder.name, 2.0)
    yield 3.0
    keeps_lease = scenario.record is not None and scenario.record.holder == holder.name
    scenario.expect(not keeps_lease, "progress-after-heal", "a member with less data keeps the lease, although it may not be promoted")


@directed("back-during-a-restart", plan=_redis_that_saves)
def redis_primary_returns_while_the_replica_restarts(scenario: Scenario) -> Script:
    """The last Redis primary takes the lease with less data, while the only Redis with all the data is being restarted.

    That member has released the lease because it could not be promoted, and its Redis starts a second later.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, _ = scenario.hosts_by_role()
    assert isinstance(holder.database, RedisServer)
    yield 3.0
    old_file = holder.database.saved
    yield 3.0
    holder.database.saved = old_file
    repaired: list[bool] = []

    def fail(host: Host) -> None:
        if host is candidate and not repaired:
            raise ActionError("the schedule makes this step fail")

    def leader() -> str | None:
        return None if scenario.record is None else scenario.record.holder

    scenario.at_step("PromoteService", "promote", fail)
    scenario.at_step("StartService", "start", fail)
    holder.power_off()
    yield from scenario.wait_until(lambda: leader() == candidate.name)
    scenario.partition_from_consul(holder)
    holder.power_on()
    yield from scenario.wait_until(lambda: holder.database.is_running)
    yield 4.0  # until its wait after a restart has ended
    scenario.reconnect(holder.name, scenario.world.consul.servers)
    yield from scenario.wait_until(lambda: leader() == holder.name, 40.0)
    yield 1.0
    repaired.append(True)
    yield 20.0
    scenario.expect(leader() == candidate.name, "no-acknowledged-loss", "the older file was promoted while the newer one was being loaded")


@directed("stuck-starting", plan=default_plan(12.0))
def standby_is_stuck_starting(scenario: Scenario) -> Script:
    """A standby stays in recovery without accepting connections.

    It accepts none until it is restarted with an upstream.
    """
    yield from scenario.wait_until_stable()
    _, _, third = scenario.hosts_by_role()
    third.database.state = ServiceState.STARTING
    third.database.receiving = False


@directed("busy-primary", plan=default_plan(patience_s=10.0))
def primary_is_too_busy_to_respond(scenario: Scenario) -> Script:
    """The primary is too busy to respond for 8 s.

    That is longer than the ttl, but shorter than quorum.patience.
    """
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    generation = holder.database.generation
    scenario.inject_fault("freeze_service", holder, 8.0)
    holder.database.is_busy = True
    yield 10.0
    if holder.database.generation != generation:
        scenario.world.fail("progress-after-heal", "a busy primary was killed before quorum.patience was over")


@directed("outdated-standbys", plan=default_plan(50.0))
def standbys_need_restart(scenario: Scenario) -> Script:
    """Both standbys run with settings that would make a promotion fail.

    They must be restarted while the group is healthy, so that they can take over later.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    for host in (candidate, third):
        host.database.is_outdated = True
    yield from scenario.wait_until(lambda: not candidate.database.is_outdated and not third.database.is_outdated, 15.0)
    if candidate.database.is_outdated or third.database.is_outdated:
        scenario.world.fail("progress-after-heal", "a standby that needs a restart was not restarted")
    yield from scenario.wait_until(lambda: candidate.database.receiving or third.database.receiving)
    yield scenario.rng.uniform(0.0, 3.0)
    holder.power_off()
    yield from scenario.expect_other_primary(holder, "no standby took over although they are eligible", within_s=25.0)


@directed("heir-without-room", plan=default_plan(50.0))
def new_leader_has_full_disk(scenario: Scenario) -> Script:
    """The new leader's disk is too full to promote, and the old leader returns.

    The new leader is the only standby that has every write.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, _ = scenario.hosts_by_role()

    def fill_disk(host: Host) -> None:
        candidate.database.is_full = candidate.database.is_full or host is candidate

    scenario.at_step("PromoteService", "place_history", fill_disk)
    holder.power_off()
    yield from scenario.wait_until(lambda: candidate.database.is_full)
    yield scenario.rng.uniform(0.0, 2.0)
    holder.power_on()
    yield from scenario.expect_other_primary(candidate, "the new leader cannot promote, and no other member is eligible", within_s=25.0)


@directed("dead-before-the-first-write", plan=default_plan(60.0, sync_timeout_s=20.0))
def leader_dies_after_reacquiring_lease(scenario: Scenario) -> Script:
    """A fenced leader reacquires its lease, and its host dies before the promotion.

    Its synchronous standby has every write, and must take over.
    """
    scenario.deny_suspension()
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    scenario.at_step("PromoteService", "place_history", lambda host: host.power_off() if host is holder else None)
    yield from scenario.wait_until(lambda: candidate.database.lsn == holder.database.lsn)
    holder.database.is_frozen = True  # a commit that waited would become visible in the restart, and the standby would lack it
    for host in (holder, candidate, third):
        scenario.isolate(host)
    yield from scenario.wait_until(lambda: not holder.database.is_running)
    scenario.reconnect(holder.name, scenario.world.consul.servers)
    yield from scenario.wait_until(lambda: not holder.is_up, 25.0)
    for host in (candidate, third):
        scenario.reconnect(host.name, scenario.world.hosts)
    yield from scenario.expect_other_primary(holder, "the leader died before its promotion, and no other member is eligible", within_s=25.0)


@directed("two-cannot-promote", plan=default_plan(70.0, durability=Durability.ASYNC))
def two_members_cannot_promote(scenario: Scenario) -> Script:
    """Only one of three members can be promoted.

    The other two must not keep passing the lease between themselves.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()

    def fail_promotion(host: Host) -> None:
        if host is not third:
            raise ActionError("the schedule makes this member's promotion fail")

    scenario.at_step("PromoteService", "promote", fail_promotion)
    scenario.keep_frozen(third, 8.0)  # until the old primary has restarted, so that both of the others are candidates
    holder.kill_service("it crashed")
    yield from scenario.wait_until(lambda: third.database.is_serving, 40.0)
    if not third.database.is_serving:
        scenario.world.fail("progress-after-heal", f"{third.name} can lead, and {holder.name} and {candidate.name} do not let it")


@directed("alone-and-lapsed-twice", plan=default_plan(100.0))
def lone_leader_loses_lease_twice(scenario: Scenario) -> Script:
    """A leader without live standbys reacquires its lease twice.

    The other hosts are off. Its lease expires, it reacquires it, and the lease expires again before the promotion. It must still be
    promoted in the end.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    for host in (candidate, third):
        host.power_off()
    yield from scenario.wait_until(lambda: scenario.record is not None and scenario.record.sync_set == ())
    was_cut_off: list[bool] = []

    def cut_off_once(host: Host) -> None:
        if host is holder and not was_cut_off:
            was_cut_off.append(True)
            scenario.partition_from_consul(holder)

    scenario.at_step("PromoteService", "place_history", cut_off_once)
    scenario.partition_from_consul(holder)
    yield from scenario.wait_until(lambda: not holder.database.is_running)
    scenario.reconnect(holder.name, scenario.world.consul.servers)
    yield from scenario.wait_until(lambda: bool(was_cut_off), 25.0)
    yield 12.0
    scenario.reconnect(holder.name, scenario.world.consul.servers)
    yield from scenario.expect_primary("it was alone all the time, and does not lead")


@directed("nobody-can-promote", plan=default_plan(100.0))
def all_promotions_fail(scenario: Scenario) -> Script:
    """Every promotion fails for a minute.

    The lease must not change hands too often meanwhile, and a member must be promoted soon after promotions work again.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, _ = scenario.hosts_by_role()
    promotions_fixed: list[bool] = []

    def fail_promotion(_: Host) -> None:
        if not promotions_fixed:
            raise ActionError("the schedule makes every promotion fail")

    scenario.at_step("PromoteService", "promote", fail_promotion)
    holder.power_off()
    yield from scenario.wait_until(lambda: scenario.record is not None and scenario.record.holder == candidate.name)
    holder.power_on()
    first_epoch = 0 if scenario.record is None else scenario.record.epoch
    yield 60.0
    epochs = 0 if scenario.record is None else scenario.record.epoch - first_epoch
    promotions_fixed.append(True)
    if epochs > MAX_EPOCHS:
        scenario.world.fail("progress-after-heal", f"the lease went through {epochs} epochs in a minute")
    yield from scenario.expect_primary("no member was promoted although promotions work again")


@directed("led-unrecorded", plan=default_plan(40.0, terms=Terms(8.0, 0.5), failsafe=False))
def new_leader_steps_down_before_first_renewal(scenario: Scenario) -> Script:
    """A new leader acknowledges writes and steps down before any renewal records its promotion.

    Its disk fills up, and the old leader has returned without those writes.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, _ = scenario.hosts_by_role()
    dropped = Interception(is_dropped=True)
    scenario.intercept(
        lambda request: writes_lease(request, candidate, lambda record: record.state is LeaseState.HELD and record.sequence > 1),
        dropped,
        times=50,
    )
    holder.power_off()
    yield from scenario.wait_until(lambda: candidate.database.state is ServiceState.PRIMARY)
    scenario.partition(holder.name, [candidate.name])
    holder.power_on()
    yield from scenario.wait_until(lambda: holder.database.is_running, 3.0)
    yield scenario.rng.uniform(0.3, 1.0)
    candidate.database.is_full = True
    yield 6.0
    candidate.database.is_full = False


@directed("away-for-many-timelines", plan=lambda seed: replace(default_plan(50.0)(seed), published_branches=1))
def former_primary_returns_after_many_promotions(scenario: Scenario) -> Script:
    """A former primary returns with WAL that no other member has, on a timeline that the heartbeats no longer carry."""
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    scenario.isolate(holder)
    yield 1.0
    holder.power_off()
    scenario.reconnect(holder.name, scenario.world.plan.hosts)
    yield from scenario.expect_other_primary(holder, "there is no failover")
    for _ in range(2):
        yield 6.0
        scenario.submit_request(IntentKind.SWITCHOVER)
    yield 6.0
    holder.power_on()
    yield 6.0
