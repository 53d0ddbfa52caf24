"""Worlds with sites: their plans, and the faults that affect a whole site.

The members are in the sites east and west. Either they share one Consul with a witness in a third site, or each site has its own Consul.
"""

from dataclasses import replace
from random import Random

from agent.decision.group import Candidacy, GroupSpec, Sites, SyncStandby
from agent.decision.operator.order import ASSUME_DOWN_AFTER_S
from tests.simulator import disasters, faults
from tests.simulator.host import Host
from tests.simulator.plan import CONSUL_NAMES, HOST_NAMES, WARM_UP_S, FaultEvent, Plan
from tests.simulator.world import World

EAST = "east"
WEST = "west"
WITNESS_SITE = "third"
WEST_MEMBERS = {"h4": Candidacy(70), "h5": Candidacy(60)}
WEST_CONSUL = "c4"
ONE_CONSUL_DIGITS = (7,)
LAST_SEED_DIGITS_WITH_TWO_CONSULS = (8, 9)
"""The last digits of the seeds that have sites."""
SITE_FAULT_SHARE = 0.25
LOST_SITE_SHARE = 0.5


def in_three_sites(plan: Plan, sync_standby: SyncStandby, failover_delay_s: float) -> Plan:
    node_sites = {"h1": EAST, "h2": EAST, "h3": WITNESS_SITE, "h4": WEST, "h5": WEST}
    members = {name: plan.spec.members[name] for name in HOST_NAMES[:2]} | WEST_MEMBERS
    spec = replace(plan.spec, members=members, witnesses=("h3",), sites=Sites(node_sites, sync_standby, failover_delay_s))
    servers = CONSUL_NAMES if plan.consul_apart else ("h1", "h3", "h4")
    return _with_placement(plan, spec, {**dict(zip(CONSUL_NAMES, (EAST, WITNESS_SITE, WEST), strict=True)), **node_sites}, (servers,))


def in_two_sites(plan: Plan, west_member_count: int) -> Plan:
    west_members = dict(list(WEST_MEMBERS.items())[:west_member_count])
    node_sites = dict.fromkeys(plan.spec.nodes, EAST) | dict.fromkeys(west_members, WEST)
    spec = replace(plan.spec, members={**plan.spec.members, **west_members}, sites=Sites(node_sites)).with_active_site(EAST)
    clusters = (CONSUL_NAMES, (WEST_CONSUL,)) if plan.consul_apart else (HOST_NAMES, ("h4",))
    return _with_placement(plan, spec, {**dict.fromkeys((*HOST_NAMES, *CONSUL_NAMES), EAST), WEST_CONSUL: WEST, **node_sites}, clusters)


def _with_placement(plan: Plan, spec: GroupSpec, site_of: dict[str, str], clusters: tuple[tuple[str, ...], ...]) -> Plan:
    """Return the simulation plan with its hosts and Consul clusters placed in the given sites.

    Hosts that are added reuse the clock rates of the plan's first hosts.
    """
    rates = {**dict(zip((*WEST_MEMBERS, WEST_CONSUL), plan.rates.values(), strict=False)), **plan.rates}
    runs_before = plan.runs_before if plan.runs_before in spec.members else None
    return replace(plan, spec=spec, site_of=site_of, clusters=clusters, rates=rates, runs_before=runs_before)


# ------------------------------------------------------------------ faults


def hosts_in(world: World, site: str) -> list[Host]:
    return [host for host in world.hosts.values() if host.site == site]


def links_of(world: World, site: str) -> list[tuple[str, str]]:
    """Return all links that leave or enter the site."""
    pairs = [(host.name, other.name) for host in hosts_in(world, site) for other in world.hosts.values() if other.site != site]
    return [*pairs, *((other, name) for name, other in pairs)]


def site_off(world: World, host: Host, fault: FaultEvent) -> None:
    for site_host in hosts_in(world, host.site):
        faults.power_off(world, site_host, fault)


def site_cut(world: World, host: Host, fault: FaultEvent) -> None:
    faults.cut(world, links_of(world, host.site), fault)


def site_stalls(world: World, host: Host, fault: FaultEvent) -> None:
    """Kill every service in the site and keep it from running, while the agents and Consul stay healthy."""
    for site_host in hosts_in(world, host.site):
        site_host.kill_service("its storage stalled")
        faults.data_disk_full(world, site_host, fault)


def stop_standby_consul(world: World, _: Host, fault: FaultEvent) -> None:
    for consul in world.consuls.values():
        if consul is not world.consul:
            consul.stopped_servers.update(consul.servers)
            world.after(fault.length_s, consul.stopped_servers.clear)
    world.on_topology_change()
    world.after(fault.length_s, world.on_topology_change)


def move_site(world: World, host: Host, fault: FaultEvent) -> None:
    """Have an operator run `switchover --site` on this host, and sometimes cancel it."""
    world.operator.switch_site(host, cancel_after_s=4 * fault.pick if fault.pick < disasters.CANCEL_SHARE else None)


def lose_site(world: World, host: Host, fault: FaultEvent) -> None:
    """Cut the site off until the faults end. Its hosts also lose power, or its storage stalls, for `length_s`."""
    world.needs_operator = True
    world.network.persistent_cuts.update(links_of(world, host.site))
    injector = site_off if fault.pick < 0.6 else site_stalls
    injector(world, host, fault)
    world.on_topology_change()


ONE_CONSUL_FAULTS = (site_off, site_cut, site_stalls)
TWO_CONSULS_FAULTS = (*ONE_CONSUL_FAULTS, stop_standby_consul, move_site, move_site, move_site)
INJECTORS: dict[str, faults.Injector] = {injector.__name__: injector for injector in (*TWO_CONSULS_FAULTS, lose_site)}


def with_sites(plan: Plan) -> Plan:
    """Return the simulation plan, for some seeds with its hosts spread over two or three sites.

    In that case, some of its faults are replaced by faults that affect a whole site, and a site may be lost.
    """
    rng = Random(f"sites {plan.seed}")  # noqa: S311 - a simulation is seeded, not secret
    digit = plan.seed % 10
    if digit in ONE_CONSUL_DIGITS:
        plan = in_three_sites(plan, rng.choice(tuple(SyncStandby)), rng.choice((5.0, 15.0)))
    elif digit in LAST_SEED_DIGITS_WITH_TWO_CONSULS:
        plan = in_two_sites(plan, rng.choice((1, 2)))
    else:
        return plan
    injectors: tuple[faults.Injector, ...] = TWO_CONSULS_FAULTS if digit in LAST_SEED_DIGITS_WITH_TWO_CONSULS else ONE_CONSUL_FAULTS
    events = [
        replace(fault, kind=rng.choice(injectors).__name__) if fault.kind in faults.INJECTORS and rng.random() < SITE_FAULT_SHARE else fault
        for fault in plan.faults
    ]
    if any(fault.kind in disasters.INJECTORS for fault in events) or rng.random() >= LOST_SITE_SHARE:
        return replace(plan, faults=tuple(events))
    at_s = WARM_UP_S + rng.uniform(8.0, 25.0)
    faults_s = plan.faults_s + ASSUME_DOWN_AFTER_S
    events = [replace(fault, at_s=fault.at_s + ASSUME_DOWN_AFTER_S - 10) if fault.at_s > at_s else fault for fault in events]
    events.append(FaultEvent(at_s, lose_site.__name__, "leader", rng.uniform(30.0, 100.0), rng.random()))
    events += [FaultEvent(at_s, disasters.call_operator.__name__, "other", WARM_UP_S + faults_s - at_s, 0.0)] * rng.choice((1, 2))
    return replace(plan, faults=tuple(sorted(events, key=lambda fault: fault.at_s)), faults_s=faults_s)
