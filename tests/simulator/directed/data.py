"""Directed schedules that put acknowledged writes at risk."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial

from agent.decision.group import Durability
from agent.decision.view import ServiceState
from tests.simulator.consul import Interception, Request
from tests.simulator.directed.scenario import Scenario, Script, writes_lease
from tests.simulator.directed.schedule import default_plan, directed, reconfigure_host
from tests.simulator.host import Host
from tests.simulator.plan import Plan
from tests.simulator.redis import RedisServer


def _freeze_until_sync_set_is_empty(scenario: Scenario, standbys: list[Host]) -> Script:
    for host in standbys:
        host.database.is_frozen = True
    yield from scenario.wait_until(lambda: scenario.record is not None and scenario.record.sync_set == ())


def _write_without_replication(scenario: Scenario, duration_s: float = 15.0) -> Script:
    """Partition the leader from its standbys for long enough that they exceed `max_lag`."""
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    scenario.partition(holder.name, [candidate.name, third.name])
    yield duration_s


def _power_off_all(scenario: Scenario) -> Script:
    """Power off all members at once, some time after the group has a primary."""
    yield from scenario.wait_until_stable()
    yield scenario.rng.uniform(1.0, 4.0)
    for host in scenario.world.members:
        host.power_off()


def _with_append_only_files(seed: int) -> Plan:
    return replace(default_plan(60.0, engine="redis", durability=Durability.ASYNC)(seed), appends=True)


@directed("newest-file-damaged", plan=_with_append_only_files)
def newest_redis_file_is_damaged(scenario: Scenario) -> Script:
    """After a power cut, the last leader's Redis cannot load its data.

    Its append-only file is damaged. The other members have all but the latest writes.
    """
    yield from _power_off_all(scenario)
    holder, _, _ = scenario.hosts_by_role()
    server = holder.database
    assert isinstance(server, RedisServer)
    server.is_unloadable = True
    yield scenario.rng.uniform(1.0, 12.0)
    for host in scenario.world.members:
        host.power_on()
    yield from scenario.expect_other_primary(holder, "no member took over from the last leader, whose file is damaged")


@directed("all-files-whole", plan=_with_append_only_files)
def all_redis_files_survive_power_cut(scenario: Scenario) -> Script:
    """After a power cut, every Redis has an intact append-only file.

    The last leader's file has the most writes, although its recorded position may be the oldest.
    """
    yield from _power_off_all(scenario)
    holder, _, _ = scenario.hosts_by_role()
    saved_writes = set(holder.database.log)
    for host in scenario.world.members:
        host.power_on()
    yield from scenario.expect_primary("no leader was elected although all files are intact")
    leader = next(host for host in scenario.world.members if host.database.is_serving)
    if missing := saved_writes.difference(leader.database.log):
        scenario.world.fail("no-acknowledged-loss", f"{leader.name} leads without {len(missing)} writes that are on the disk")


@directed(
    "master-ahead-of-all",
    plan=lambda seed: replace(
        default_plan(60.0, engine="redis", durability=Durability.ASYNC, max_lag_bytes=20)(seed),
        saves_every_s=None,
    ),
)
def redis_without_persistence_crashes_ahead(scenario: Scenario) -> Script:
    """A Redis primary without persistence is killed while all its replicas lag.

    Its data is gone, so a replica must be promoted despite its lag.
    """
    yield from _write_without_replication(scenario, 4.0)
    holder, candidate, third = scenario.hosts_by_role()
    holder.kill_service("it was out of memory")
    scenario.reconnect(holder.name, [candidate.name, third.name])
    yield from scenario.expect_primary("the master is gone, and no replica may lead", within_s=4.0)


@directed("rebooted-without-a-standby", plan=default_plan(60.0, durability=Durability.ASYNC, max_lag_bytes=20))
def leader_reboots_while_standbys_lag(scenario: Scenario) -> Script:
    """In async mode, the leader's host reboots while its standbys exceed max_lag.

    After the reboot, the leader reports only the position of its last checkpoint.
    """
    yield from _write_without_replication(scenario)
    holder, _, _ = scenario.hosts_by_role()
    holder.power_off()
    scenario.world.after(scenario.rng.uniform(1.0, 12.0), holder.power_on)
    yield 20.0


@directed("hung-without-a-standby", plan=default_plan(60.0, durability=Durability.ASYNC, max_lag_bytes=20))
def primary_hangs_while_standbys_lag(scenario: Scenario) -> Script:
    """In async mode, the leader's Postgres hangs while its standbys exceed max_lag.

    The leader cannot report its position while the server hangs.
    """
    yield from _write_without_replication(scenario)
    holder, _, _ = scenario.hosts_by_role()
    scenario.keep_frozen(holder, 15.0)
    yield 20.0


@directed("back-without-room", plan=default_plan(40.0, sync_timeout_s=20.0))
def lease_reacquired_with_full_disk(scenario: Scenario) -> Script:
    """A fenced leader reacquires its lease, but its disk is too full to promote.

    It reacquires the lease before any other node is reachable. A standby must take over afterwards.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    for host in (holder, candidate, third):
        scenario.isolate(host)
    yield from scenario.wait_until(lambda: not holder.database.is_running)
    holder.database.is_full = True
    scenario.reconnect(holder.name, scenario.world.consul.servers)
    yield from scenario.wait_until(lambda: holder.database.is_running)
    yield 1.0
    for host in (holder, candidate, third):
        scenario.reconnect(host.name, scenario.world.hosts)
    yield from scenario.expect_other_primary(holder, "the leader's disk is full, and no other member is eligible")


@directed("promised-one-excluded", plan=default_plan(60.0))
def sync_standby_gets_nofailover(scenario: Scenario) -> Script:
    """The synchronous standby gets nofailover, and later the leader is lost.

    The third member must take over.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, _ = scenario.hosts_by_role()
    spec = scenario.world.plan.spec
    members = {**spec.members, candidate.name: replace(spec.members[candidate.name], nofailover=True)}
    for host in scenario.world.voters:
        reconfigure_host(scenario.world, host.name, replace(spec, members=members))
        yield scenario.rng.uniform(0.2, 1.0)
    yield 8.0
    holder.power_off()
    yield from scenario.expect_other_primary(holder, "neither the synchronous standby nor any other member is eligible")


@directed("forgotten-by-all", plan=default_plan())
def lease_and_all_state_are_lost(scenario: Scenario) -> Script:
    """The lease key and all state directories are lost, and the member with the newest data starts last.

    The leader has writes that no other member has, and its server has to be started before it can report them.
    """
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    others = [host for host in scenario.world.members if host is not holder]
    yield from _freeze_until_sync_set_is_empty(scenario, others)
    yield scenario.rng.uniform(0.5, 1.5)
    holder.kill_service("it crashed")
    scenario.inject_fault("delete_key", holder)
    for host in scenario.world.voters:
        host.database.is_frozen = False
        host.lose_state_directory()


@directed("forgotten-growth", plan=default_plan(40.0))
def agent_restarts_while_sync_set_grows(scenario: Scenario) -> Script:
    """The agent restarts while it records a new synchronous standby.

    Consul delays the renewal that adds the standby, and the restarted agent does not know about it. Then the standby hangs.
    """
    restarted_hosts: list[Host] = []
    long_delay = Interception(delay_s=8.0 + scenario.rng.uniform(0.0, 1.0))

    def restart(host: Host) -> None:
        restarted_hosts.append(host)
        host.kill_agent()

    def adds_sync_standby(host: Host) -> Callable[[Request], bool]:
        return lambda request: not restarted_hosts and writes_lease(request, host, lambda record: bool(record.sync_set))

    for host in scenario.world.members:
        scenario.intercept(adds_sync_standby(host), long_delay, partial(restart, host))
    scenario.intercept(lambda request: any(writes_lease(request, host) for host in restarted_hosts), Interception(delay_s=9.5), times=50)
    yield from scenario.wait_until(lambda: bool(restarted_hosts))
    scenario.keep_frozen(scenario.world.hosts[restarted_hosts[0].database.sync_names[0]], 12.0)
    yield from scenario.wait_until(lambda: scenario.record is not None and bool(scenario.record.sync_set))
    scenario.isolate(restarted_hosts[0])


@directed("hung-until-it-shrinks", plan=default_plan())
def sync_set_removal_never_commits(scenario: Scenario) -> Script:
    """The synchronous standby hangs, and its removal from the sync set never commits.

    Then the leader is lost. Until then, commits must keep waiting for the standby that is recorded in the lease.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, _ = scenario.hosts_by_role()
    scenario.intercept(
        lambda request: writes_lease(request, holder, lambda record: record.sync_set == ()), Interception(is_dropped=True), times=50
    )
    candidate.database.is_frozen = True
    yield from scenario.wait_until(lambda: not holder.database.sync_names, 6.0)
    yield 0.5
    scenario.isolate(holder)
    candidate.database.is_frozen = False


@directed("promised-one-lost", plan=default_plan())
def only_lagging_standby_is_left(scenario: Scenario) -> Script:
    """The leader is lost and the synchronous standby hangs, so only a lagging standby is left."""
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    scenario.partition(holder.name, [third.name])
    yield 1.0 + scenario.rng.uniform(0.0, 1.0)
    scenario.keep_frozen(candidate, 20.0)
    scenario.isolate(holder)


@directed("led-for-a-moment", plan=lambda seed: replace(default_plan()(seed), stream_share=0.15))
def new_leader_is_lost_before_standby_catches_up(scenario: Scenario) -> Script:
    """A new leader is lost right after its promotion, before its synchronous standby has caught up."""
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    scenario.partition(holder.name, [third.name])
    yield 1.0 + scenario.rng.uniform(0.0, 0.5)
    holder.kill_service("it crashed")
    yield from scenario.wait_until(lambda: candidate.database.state is ServiceState.PRIMARY)
    scenario.isolate(candidate)


@directed("back-but-behind", plan=lambda seed: replace(default_plan()(seed), stream_share=0.05))
def returning_standby_is_still_behind(scenario: Scenario) -> Script:
    """A standby has returned but not caught up when the leader is lost.

    Before that, both standbys hang until the leader commits without them.
    """
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    others = [host for host in scenario.world.members if host is not holder]
    yield from _freeze_until_sync_set_is_empty(scenario, others)
    yield 1.0
    others[0].database.is_frozen = False
    yield from scenario.wait_until(lambda: scenario.record is not None and bool(scenario.record.sync_set))
    scenario.isolate(holder)
