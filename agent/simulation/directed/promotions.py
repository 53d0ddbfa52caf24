"""Directed schedules in which a new leader fails to promote. A member with every write must then lead, and no write may be lost."""

from __future__ import annotations

from dataclasses import replace

from actions.base import ActionError
from agent.decision.candidate import with_one_heir
from agent.decision.group import Durability
from agent.decision.lease import LeaseState, Terms
from agent.decision.view import ServiceState
from agent.simulation.consul import Fate
from agent.simulation.directed.schedule import WITH_WITNESS, directed, plan_of, usual
from agent.simulation.directed.stage import Moves, Stage, writes_lease
from agent.simulation.engines import EngineName, turned
from agent.simulation.host import Host
from agent.simulation.plan import Plan
from agent.simulation.redis import Server

MOST_EPOCHS = 10


def _redis_that_saves(seed: int) -> Plan:
    plan = turned(plan_of(seed, replace(WITH_WITNESS, failsafe=False), lasts_s=85.0), EngineName.REDIS)
    return replace(plan, saves_every_s=2.0, appends=False)


def _redis_with_one_candidate(seed: int) -> Plan:
    plan = turned(plan_of(seed, with_one_heir(WITH_WITNESS, "h1"), lasts_s=30.0), EngineName.REDIS)
    return replace(plan, saves_every_s=None, appends=False)


@directed("retaken-empty", family="loss", plan=_redis_with_one_candidate)
def retake_without_a_memory(stage: Stage) -> Moves:
    """An empty Redis reacquires its lease.

    The leader's host boots with an empty Redis and no state directory. The other member has the data, but is not eligible.
    """
    yield from stage.led()
    holder, _, _ = stage.cast()
    holder.power_off()
    stage.strike("lose_state", holder, 1.0)
    yield 2.0
    holder.power_on()
    yield 20.0
    stage.world.needs_person = True


@directed("back-with-older-data", family="loss", plan=_redis_that_saves)
def return_with_older_data(stage: Stage) -> Moves:
    """The last Redis primary returns with less data.

    It restarts from an old file, after the only Redis with all the data has held the lease and failed to promote several times.
    """
    yield from stage.led()
    holder, heir, _ = stage.cast()
    assert isinstance(holder.database, Server)
    yield 3.0
    old_file = holder.database.saved
    yield 3.0
    holder.database.saved = old_file
    mended: list[bool] = []

    def refuse(_: Host) -> None:
        if not mended:
            raise ActionError("the schedule makes every promotion fail")

    stage.at_step("PromoteService", "promote", refuse)
    holder.power_off()
    for _ in range(3):
        yield from stage.until(lambda: heir.life is not None and heir.life.knowledge.tenure is not None and heir.database.is_running)
        yield 3.0
        stage.part_from_consul(heir)
        yield from stage.until(lambda: not heir.database.is_running)
        stage.join(heir.name, stage.world.consul.servers)
    holder.power_on()
    yield from stage.until(lambda: stage.record is not None and stage.record.is_vacant, 30.0)
    mended.append(True)
    yield from stage.until(lambda: stage.record is not None and stage.record.holder == holder.name, 2.0)
    yield 3.0
    is_kept = stage.record is not None and stage.record.holder == holder.name
    stage.expect(not is_kept, "progress-after-heal", "a member with less data keeps the lease, although it may not be promoted")


@directed("stuck-starting", family="late", plan=usual(12.0))
def stay_starting(stage: Stage) -> Moves:
    """A standby stays in recovery without accepting connections.

    It accepts none until it is restarted with an upstream.
    """
    yield from stage.led()
    _, _, third = stage.cast()
    third.database.state = ServiceState.STARTING
    third.database.receiving = False


@directed("busy-primary", family="lab", plan=usual(patience_s=10.0))
def work_without_answering(stage: Stage) -> Moves:
    """The primary is too busy to respond for 8 s.

    That is longer than the ttl, but shorter than quorum.patience.
    """
    yield from stage.led()
    holder, _, _ = stage.cast()
    life = holder.database.life
    stage.strike("freeze_service", holder, 8.0)
    holder.database.is_busy = True
    yield 10.0
    if holder.database.life != life:
        stage.world.invariants.broken("progress-after-heal", "a busy primary was killed before quorum.patience was over")


@directed("outdated-standbys", family="late", plan=usual(50.0))
def outdated_standbys(stage: Stage) -> Moves:
    """Both standbys run with settings that would make a promotion fail.

    They must be restarted while the group is healthy, so that they can take over later.
    """
    yield from stage.led()
    holder, heir, third = stage.cast()
    for host in (heir, third):
        host.database.is_outdated = True
    yield from stage.until(lambda: not heir.database.is_outdated and not third.database.is_outdated, 15.0)
    if heir.database.is_outdated or third.database.is_outdated:
        stage.world.invariants.broken("progress-after-heal", "a standby that needs a restart was not restarted")
    yield from stage.until(lambda: heir.database.receiving or third.database.receiving)
    yield stage.rng.uniform(0.0, 3.0)
    holder.power_off()
    yield from stage.another_leads(holder, "no standby took over although they are eligible", within_s=25.0)


@directed("heir-without-room", family="late", plan=usual(50.0))
def take_over_without_room(stage: Stage) -> Moves:
    """The new leader's disk is too full to promote, and the old leader returns.

    The new leader is the only standby that has every write.
    """
    yield from stage.led()
    holder, heir, _ = stage.cast()

    def fill(host: Host) -> None:
        heir.database.is_full = heir.database.is_full or host is heir

    stage.at_step("PromoteService", "place_history", fill)
    holder.power_off()
    yield from stage.until(lambda: heir.database.is_full)
    yield stage.rng.uniform(0.0, 2.0)
    holder.power_on()
    yield from stage.another_leads(heir, "the new leader cannot promote, and no other member is eligible", within_s=25.0)


@directed("dead-before-the-first-write", family="late", plan=usual(60.0, sync_timeout_s=20.0))
def die_before_the_first_write(stage: Stage) -> Moves:
    """A fenced leader reacquires its lease, and its host dies before the promotion.

    Its synchronous standby has every write, and must take over.
    """
    yield from stage.led()
    holder, heir, third = stage.cast()
    stage.at_step("PromoteService", "place_history", lambda host: host.power_off() if host is holder else None)
    for host in (holder, heir, third):
        stage.isolate(host)
    yield from stage.until(lambda: not holder.database.is_running)
    stage.join(holder.name, stage.world.consul.servers)
    yield from stage.until(lambda: not holder.is_up, 25.0)
    for host in (heir, third):
        stage.join(host.name, stage.world.hosts)
    yield from stage.another_leads(holder, "the leader died before its promotion, and no other member is eligible", within_s=25.0)


@directed("two-cannot-promote", family="late", plan=usual(70.0, durability=Durability.ASYNC))
def fail_on_two(stage: Stage) -> Moves:
    """Only one of three members can be promoted.

    The other two must not keep passing the lease between themselves.
    """
    yield from stage.led()
    holder, heir, third = stage.cast()

    def refuse(host: Host) -> None:
        if host is not third:
            raise ActionError("the schedule has it that this one cannot promote")

    stage.at_step("PromoteService", "promote", refuse)
    holder.kill_service("it crashed")
    yield from stage.until(lambda: third.database.serves, 40.0)
    if not third.database.serves:
        stage.world.invariants.broken("progress-after-heal", f"{third.name} can lead, and {holder.name} and {heir.name} do not let it")


@directed("alone-and-lapsed-twice", family="late", plan=usual(100.0))
def lapse_twice_alone(stage: Stage) -> Moves:
    """A leader without live standbys reacquires its lease twice.

    The other hosts are off. Its lease expires, it reacquires it, and the lease expires again before the promotion. It must still be
    promoted in the end.
    """
    yield from stage.led()
    holder, heir, third = stage.cast()
    for host in (heir, third):
        host.power_off()
    yield from stage.until(lambda: stage.record is not None and stage.record.sync_set == ())
    lapsed: list[bool] = []

    def lapse(host: Host) -> None:
        if host is holder and not lapsed:
            lapsed.append(True)
            stage.part_from_consul(holder)

    stage.at_step("PromoteService", "place_history", lapse)
    stage.part_from_consul(holder)
    yield from stage.until(lambda: not holder.database.is_running)
    stage.join(holder.name, stage.world.consul.servers)
    yield from stage.until(lambda: bool(lapsed), 25.0)
    yield 12.0
    stage.join(holder.name, stage.world.consul.servers)
    yield from stage.somebody_leads("it was alone all the time, and does not lead")


@directed("nobody-can-promote", family="late", plan=usual(100.0))
def fail_everywhere(stage: Stage) -> Moves:
    """Every promotion fails for a minute.

    The lease must not change hands too often meanwhile, and a member must be promoted soon after promotions work again.
    """
    yield from stage.led()
    holder, heir, _ = stage.cast()
    mended: list[bool] = []

    def refuse(_: Host) -> None:
        if not mended:
            raise ActionError("the schedule makes every promotion fail")

    stage.at_step("PromoteService", "promote", refuse)
    holder.power_off()
    yield from stage.until(lambda: stage.record is not None and stage.record.holder == heir.name)
    holder.power_on()
    before = 0 if stage.record is None else stage.record.epoch
    yield 60.0
    epochs = 0 if stage.record is None else stage.record.epoch - before
    mended.append(True)
    if epochs > MOST_EPOCHS:
        stage.world.invariants.broken("progress-after-heal", f"the lease went through {epochs} epochs in a minute")
    yield from stage.somebody_leads("no member was promoted although promotions work again")


@directed("led-unrecorded", family="late", plan=usual(40.0, terms=Terms(8.0, 0.5), failsafe=False))
def lead_without_a_record(stage: Stage) -> Moves:
    """A new leader acknowledges writes and steps down before any renewal records its promotion.

    Its disk fills up, and the old leader has returned without those writes.
    """
    yield from stage.led()
    holder, heir, _ = stage.cast()
    renews = Fate(is_dropped=True)
    stage.gate(lambda r: writes_lease(r, heir, lambda record: record.state is LeaseState.HELD and record.sequence > 1), renews, times=50)
    holder.power_off()
    yield from stage.until(lambda: heir.database.state is ServiceState.PRIMARY)
    stage.part(holder.name, [heir.name])
    holder.power_on()
    yield from stage.until(lambda: holder.database.is_running, 3.0)
    yield stage.rng.uniform(0.3, 1.0)
    heir.database.is_full = True
    yield 6.0
    heir.database.is_full = False
