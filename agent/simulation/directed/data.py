"""Directed schedules that put acknowledged writes at risk."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial

from agent.decision.group import Durability
from agent.decision.view import ServiceState
from agent.simulation.consul import Fate, Request
from agent.simulation.directed.schedule import configure, directed, usual
from agent.simulation.directed.stage import Moves, Stage, writes_lease
from agent.simulation.host import Host
from agent.simulation.plan import Plan
from agent.simulation.redis import Server


def _hang_until_nobody_waits(stage: Stage, standbys: list[Host]) -> Moves:
    for host in standbys:
        host.database.is_frozen = True
    yield from stage.until(lambda: stage.record is not None and stage.record.sync_set == ())


def _write_alone(stage: Stage, lasts_s: float = 15.0) -> Moves:
    """Partition the leader from its standbys for long enough that they exceed `max_lag`."""
    yield from stage.led()
    holder, heir, third = stage.cast()
    stage.part(holder.name, [heir.name, third.name])
    yield lasts_s


def _lose_power(stage: Stage) -> Moves:
    """Power off all members at once, some time after the group has a primary."""
    yield from stage.led()
    yield stage.rng.uniform(1.0, 4.0)
    for host in stage.world.members:
        host.power_off()


def _with_append_only_files(seed: int) -> Plan:
    return replace(usual(60.0, engine="redis", durability=Durability.ASYNC)(seed), appends=True)


@directed("newest-file-damaged", family="late", plan=_with_append_only_files)
def lose_power_and_the_newest_file(stage: Stage) -> Moves:
    """After a power cut, the last leader's Redis cannot load its data.

    Its append-only file is damaged. The other members have all but the latest writes.
    """
    yield from _lose_power(stage)
    holder, _, _ = stage.cast()
    server = holder.database
    assert isinstance(server, Server)
    server.is_unloadable = True
    yield stage.rng.uniform(1.0, 12.0)
    for host in stage.world.members:
        host.power_on()
    yield from stage.another_leads(holder, "no member took over from the last leader, whose file is damaged")


@directed("all-files-whole", family="late", plan=_with_append_only_files)
def lose_power_alone(stage: Stage) -> Moves:
    """After a power cut, every Redis has an intact append-only file.

    The last leader's file has the most writes, although its recorded position may be the oldest.
    """
    yield from _lose_power(stage)
    holder, _, _ = stage.cast()
    kept = set(holder.database.log)
    for host in stage.world.members:
        host.power_on()
    yield from stage.somebody_leads("no leader was elected although all files are intact")
    leader = next(host for host in stage.world.members if host.database.serves)
    if missing := kept.difference(leader.database.log):
        stage.world.invariants.broken("no-acknowledged-loss", f"{leader.name} leads without {len(missing)} writes that are on the disk")


@directed(
    "master-ahead-of-all",
    family="late",
    plan=lambda seed: replace(
        usual(60.0, engine="redis", durability=Durability.ASYNC, max_lag_bytes=20)(seed),
        saves_every_s=None,
    ),
)
def lose_a_master_that_none_has_kept_up_with(stage: Stage) -> Moves:
    """A Redis primary without persistence is killed while all its replicas lag.

    Its data is gone, so a replica must be promoted despite its lag.
    """
    yield from _write_alone(stage, 4.0)
    holder, heir, third = stage.cast()
    holder.kill_service("it was out of memory")
    stage.join(holder.name, [heir.name, third.name])
    yield from stage.somebody_leads("the master is gone, and no replica may lead", within_s=4.0)


@directed("rebooted-without-a-standby", family="late", plan=usual(60.0, durability=Durability.ASYNC, max_lag_bytes=20))
def reboot_when_none_has_enough(stage: Stage) -> Moves:
    """In async mode, the leader's host reboots while its standbys exceed max_lag.

    After the reboot, the leader reports only the position of its last checkpoint.
    """
    yield from _write_alone(stage)
    holder, _, _ = stage.cast()
    holder.power_off()
    stage.world.after(stage.rng.uniform(1.0, 12.0), holder.power_on)
    yield 20.0


@directed("hung-without-a-standby", family="late", plan=usual(60.0, durability=Durability.ASYNC, max_lag_bytes=20))
def hang_when_none_has_enough(stage: Stage) -> Moves:
    """In async mode, the leader's Postgres hangs while its standbys exceed max_lag.

    The leader cannot report its position while the server hangs.
    """
    yield from _write_alone(stage)
    holder, _, _ = stage.cast()
    stage.keep_frozen(holder, 15.0)
    yield 20.0


@directed("back-without-room", family="lab", plan=usual(40.0, sync_timeout_s=20.0))
def come_back_without_room(stage: Stage) -> Moves:
    """A fenced leader reacquires its lease, but its disk is too full to promote.

    It reacquires the lease before any other node is reachable. A standby must take over afterwards.
    """
    yield from stage.led()
    holder, heir, third = stage.cast()
    for host in (holder, heir, third):
        stage.isolate(host)
    yield from stage.until(lambda: not holder.database.is_running)
    holder.database.is_full = True
    stage.join(holder.name, stage.world.consul.servers)
    yield from stage.until(lambda: holder.database.is_running)
    yield 1.0
    for host in (holder, heir, third):
        stage.join(host.name, stage.world.hosts)
    yield from stage.another_leads(holder, "the leader's disk is full, and no other member is eligible")


@directed("promised-one-excluded", family="B3", plan=usual(60.0))
def exclude_the_promised_one(stage: Stage) -> Moves:
    """The synchronous standby gets nofailover, and later the leader is lost.

    The third member must take over.
    """
    yield from stage.led()
    holder, heir, _ = stage.cast()
    spec = stage.world.plan.spec
    members = {**spec.members, heir.name: replace(spec.members[heir.name], nofailover=True)}
    for host in stage.world.voters:
        configure(stage.world, host.name, replace(spec, members=members))
        yield stage.rng.uniform(0.2, 1.0)
    yield 8.0
    holder.power_off()
    yield from stage.another_leads(holder, "neither the synchronous standby nor any other member is eligible")


@directed("forgotten-by-all", family="A4", plan=usual())
def forget_all(stage: Stage) -> Moves:
    """The lease key and all state directories are lost, and the member with the newest data starts last.

    The leader has writes that no other member has, and its server has to be started before it can report them.
    """
    yield from stage.led()
    holder, _, _ = stage.cast()
    others = [host for host in stage.world.members if host is not holder]
    yield from _hang_until_nobody_waits(stage, others)
    yield stage.rng.uniform(0.5, 1.5)
    holder.kill_service("it crashed")
    stage.strike("delete_key", holder)
    for host in stage.world.voters:
        host.database.is_frozen = False
        host.forget()


@directed("forgotten-growth", family="late", plan=usual(40.0))
def forget_a_growing_set(stage: Stage) -> Moves:
    """The agent restarts while it records a new synchronous standby.

    Consul delays the renewal that adds the standby, and the restarted agent does not know about it. Then the standby hangs.
    """
    found: list[Host] = []
    late = Fate(delay_s=8.0 + stage.rng.uniform(0.0, 1.0))

    def restart(host: Host) -> None:
        found.append(host)
        host.kill_agent()

    def grows(host: Host) -> Callable[[Request], bool]:
        return lambda request: not found and writes_lease(request, host, lambda record: bool(record.sync_set))

    for host in stage.world.members:
        stage.gate(grows(host), late, partial(restart, host))
    stage.gate(lambda request: any(writes_lease(request, host) for host in found), Fate(delay_s=9.5), times=50)
    yield from stage.until(lambda: bool(found))
    stage.keep_frozen(stage.world.hosts[found[0].database.sync_names[0]], 12.0)
    yield from stage.until(lambda: stage.record is not None and bool(stage.record.sync_set))
    stage.isolate(found[0])


@directed("hung-until-it-shrinks", family="B3", plan=usual())
def hang_until_it_shrinks(stage: Stage) -> Moves:
    """The synchronous standby hangs, and its removal from the sync set never commits.

    Then the leader is lost. Until then, commits must keep waiting for the standby that is recorded in the lease.
    """
    yield from stage.led()
    holder, heir, _ = stage.cast()
    stage.gate(lambda r: writes_lease(r, holder, lambda record: record.sync_set == ()), Fate(is_dropped=True), times=50)
    heir.database.is_frozen = True
    yield from stage.until(lambda: not holder.database.sync_names, 6.0)
    yield 0.5
    stage.isolate(holder)
    heir.database.is_frozen = False


@directed("promised-one-lost", family="B3", plan=usual())
def lose_the_promised_one(stage: Stage) -> Moves:
    """The leader is lost and the synchronous standby hangs, so only a lagging standby is left."""
    yield from stage.led()
    holder, heir, third = stage.cast()
    stage.part(holder.name, [third.name])
    yield 1.0 + stage.rng.uniform(0.0, 1.0)
    stage.keep_frozen(heir, 20.0)
    stage.isolate(holder)


@directed("led-for-a-moment", family="B3", plan=lambda seed: replace(usual()(seed), stream_share=0.15))
def lead_for_a_moment(stage: Stage) -> Moves:
    """A new leader is lost right after its promotion, before its synchronous standby has caught up."""
    yield from stage.led()
    holder, heir, third = stage.cast()
    stage.part(holder.name, [third.name])
    yield 1.0 + stage.rng.uniform(0.0, 0.5)
    holder.kill_service("it crashed")
    yield from stage.until(lambda: heir.database.state is ServiceState.PRIMARY)
    stage.isolate(heir)


@directed("back-but-behind", family="B3", plan=lambda seed: replace(usual()(seed), stream_share=0.05))
def come_back_behind(stage: Stage) -> Moves:
    """A standby has returned but not caught up when the leader is lost.

    Before that, both standbys hang until the leader commits without them.
    """
    yield from stage.led()
    holder, _, _ = stage.cast()
    others = [host for host in stage.world.members if host is not holder]
    yield from _hang_until_nobody_waits(stage, others)
    yield 1.0
    others[0].database.is_frozen = False
    yield from stage.until(lambda: stage.record is not None and bool(stage.record.sync_set))
    stage.isolate(holder)
