"""Directed schedules of fencing and forced takeovers."""

from collections.abc import Callable
from dataclasses import replace

from agent.decision.group import Durability
from tests.simulator.consul import Interception
from tests.simulator.directed.scenario import Scenario, Script, writes_lease, writes_receipt
from tests.simulator.directed.schedule import FORCED_TAKEOVER_PLAN, default_plan, directed
from tests.simulator.host import Host
from tests.simulator.plan import CONSUL_NAMES, HOST_NAMES


def _force_takeover(scenario: Scenario, on_takeover: Callable[[Host], None]) -> Script:
    """Cause a forced takeover: the leader's server is unreachable, but its agent keeps renewing the lease and does not step down."""
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    holder.disk.is_full = True
    scenario.partition(holder.name, [name for name in HOST_NAMES if name != holder.name])
    scenario.intercept(
        lambda request: any(writes_lease(request, host) for host in scenario.world.voters if host is not holder),
        Interception(),
        lambda: on_takeover(holder),
    )
    yield from scenario.wait_until(lambda: scenario.record is not None and scenario.record.holder != holder.name, 30.0)


def force_takeover_without_fencing(scenario: Scenario) -> Script:
    """Cause a forced takeover in which nothing fences the old primary, and one voter sees that it still accepts writes."""
    frozen_hosts: list[Host] = []

    def freeze(holder: Host) -> None:
        frozen_hosts.append(holder)
        scenario.isolate(holder)
        holder.watchdog.is_frozen = True
        assert holder.agent is not None
        holder.agent.is_frozen = True

    yield from _force_takeover(scenario, freeze)
    new_leader, *_ = scenario.hosts_by_role()
    scenario.reconnect(frozen_hosts[0].name, [name for name in HOST_NAMES if name not in {frozen_hosts[0].name, new_leader.name}])


@directed("forced-out-behind-a-cut", plan=FORCED_TAKEOVER_PLAN)
def forced_out_leader_is_isolated(scenario: Scenario) -> Script:
    """The old leader never learns of a forced takeover.

    It accepts writes until its deadline.
    """
    yield from _force_takeover(scenario, scenario.isolate)


@directed("forced-out-then-replaced", plan=FORCED_TAKEOVER_PLAN)
def new_leader_steps_down_after_forced_takeover(scenario: Scenario) -> Script:
    """The new leader releases the lease right after a forced takeover.

    Its successor must also wait until the old leader's lease has expired.
    """
    yield from _force_takeover(scenario, scenario.isolate)
    new_leader, _, _ = scenario.hosts_by_role()
    end_s = scenario.world.now_s + 4.0
    while scenario.record is not None and scenario.record.holder == new_leader.name and scenario.world.now_s < end_s:
        new_leader.watchdog.kill()
        yield 0.05


@directed("forced-out-unfenced", plan=FORCED_TAKEOVER_PLAN)
def forced_out_leader_is_not_fenced(scenario: Scenario) -> Script:
    """Nothing fences the old primary after a forced takeover."""
    return force_takeover_without_fencing(scenario)


@directed("forced-out-and-killed", plan=FORCED_TAKEOVER_PLAN)
def forced_out_agent_dies_while_confirming(scenario: Scenario) -> Script:
    """After a forced takeover, the old leader's agent dies while it writes its fencing confirmation."""
    yield from _force_takeover(scenario, lambda _: None)
    holder = next(host for host in scenario.world.members if host.disk.is_full)
    holder.disk.is_full = False
    scenario.intercept(lambda request: writes_receipt(request, holder), Interception(), lambda: holder.kill_agent(restart_s=8.0))


@directed("pause-asked-for-then-cut", plan=default_plan())
def pause_never_commits(scenario: Scenario) -> Script:
    """A pause is requested but never commits.

    The leader is then isolated and its agent dies. Later the operator resumes the group.
    """
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    scenario.intercept(lambda request: writes_lease(request, holder, lambda record: record.paused), Interception(is_dropped=True), times=20)
    scenario.inject_fault("pause", holder, length_s=6.0 + scenario.rng.uniform(0.0, 3.0))
    yield from scenario.wait_until(lambda: holder.watchdog.state is not None and holder.watchdog.state.paused, 3.0)
    scenario.isolate(holder)
    holder.kill_agent(restart_s=20.0)


@directed("frozen-with-its-watchdog", plan=lambda seed: replace(default_plan()(seed), has_kernel_layer=True))
def agent_and_watchdog_freeze(scenario: Scenario) -> Script:
    """The leader's agent and watchdog both freeze.

    Only the kernel fence is left, with the deadline that it was last given.
    """
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    scenario.inject_fault("freeze_agent_and_watchdog", holder, length_s=15.0)
    scenario.isolate(holder)


@directed("frozen-as-it-promotes", plan=default_plan(durability=Durability.ASYNC))
def agent_freezes_during_promotion(scenario: Scenario) -> Script:
    """An agent freezes in the middle of a promotion.

    It freezes just before the promote step, and another member takes over. Then it runs one more step, and dies.
    """
    yield from scenario.wait_until_stable()
    former_leader, _, _ = scenario.hosts_by_role()
    frozen_hosts: list[Host] = []

    def freeze_first_agent(host: Host) -> None:
        if not frozen_hosts:
            frozen_hosts.append(host)
            scenario.inject_fault("freeze_agent", host, length_s=11.0 + scenario.rng.uniform(0.0, 2.0))

    def kill_agent_soon(host: Host) -> None:
        scenario.world.after(0.001, lambda: host.kill_agent(restart_s=8.0))

    scenario.at_step("PromoteService", "place_history", freeze_first_agent)
    former_leader.kill_service("it crashed")
    yield from scenario.wait_until(lambda: bool(frozen_hosts))
    scenario.at_step("PromoteService", "promote", lambda host: kill_agent_soon(host) if host in frozen_hosts else None)


@directed("foreign-hand", plan=default_plan())
def former_primary_is_started_manually(scenario: Scenario) -> Script:
    """The former primary is started manually while another member is the leader."""
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    holder.kill_service("it crashed")
    yield from scenario.wait_until(lambda: scenario.has_other_primary(holder))
    yield scenario.rng.uniform(0.0, 1.0)
    holder.kill_service("an operator stops it")
    holder.start_service()
    scenario.world.invariants.check_writers()


@directed("frozen-with-the-address", plan=lambda seed: replace(default_plan()(seed), has_vip=True, has_kernel_layer=True))
def agent_and_watchdog_freeze_with_the_vip(scenario: Scenario) -> Script:
    """The leader's agent and watchdog are frozen, so that only its lifetime removes the VIP."""
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    yield from scenario.wait_until(lambda: holder.vip.is_assigned)
    assert holder.agent is not None
    holder.agent.is_frozen = True
    holder.watchdog.is_frozen = True


@directed("address-by-hand", plan=lambda seed: replace(default_plan()(seed), has_vip=True))
def vip_is_assigned_manually(scenario: Scenario) -> Script:
    """The VIP is assigned manually to a host outside the group, and then the leader changes."""
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    outside_host = scenario.world.hosts[CONSUL_NAMES[0]]
    holder.remove_vip("somebody")
    outside_host.vip.assign(None)
    holder.kill_service("it crashed")
    yield 10.0
    outside_host.remove_vip("somebody")
