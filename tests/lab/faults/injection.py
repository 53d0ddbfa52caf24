"""Executes the steps of a scenario. There is one function for each fault, one for quorate commands and one for scripts."""

import copy
import shlex
import signal
import sys
from collections.abc import Callable, Mapping

from agent.operations.requests import REQUEST_TIMEOUT_S
from agent.reporting.client_access import VERIFY_TIMEOUT_S
from tests.lab.coordinators.server import Server
from tests.lab.faults import storms
from tests.lab.host import BACKEND, LabHost
from tests.lab.lab import Lab
from tests.lab.measurement.polling_connection import now_ns
from tests.lab.network import LabFailed
from tests.lab.steps import CLIENT, Fault, Role, Step

COMMAND_TIMEOUT_S = REQUEST_TIMEOUT_S + VERIFY_TIMEOUT_S + 30.0
"""Longer than the time after which a command such as `switchover` gives up by itself."""
LOOPS_PER_CORE = 2
SNAPSHOT = "coordinator.snapshot"


class NoTarget(LabFailed):
    """There is currently no host to which the step could be applied."""


def execute(lab: Lab, step: Step) -> str:
    """Execute the step and return a message for the timeline. Raise LabFailed if it cannot be executed."""
    if step.shell is not None:
        return _shell(lab, step)
    if step.fault is None:
        return _command(lab, step)
    return _FAULTS[step.fault](lab, step)


def _active_hosts(lab: Lab, step: Step) -> list[LabHost]:
    """Return the step's hosts that are up and not frozen. The client's host is excluded, because it runs nothing that faults affect."""
    return [lab.hosts[name] for name in lab.select(step.host) if name != CLIENT and lab.hosts[name].is_running]


def _describe(description: str, hosts: list[LabHost]) -> str:
    return f"{description}: {', '.join(host.name for host in hosts) or 'no host that is up'}"


def _on_each_host(description: str, action: Callable[[LabHost, Step], str | None]) -> Callable[[Lab, Step], str]:
    """Return a fault function that applies `action` to each of the step's hosts. `action` may return a detail for the message."""

    def apply_fault(lab: Lab, step: Step) -> str:
        hosts = _active_hosts(lab, step)
        details = [detail for host in hosts if (detail := action(host, step))]
        return _describe(f"{description} ({details[-1]})" if details else description, hosts)

    return apply_fault


def _kill_service(host: LabHost, _step: Step) -> None:
    if not host.is_witness:
        host.kill_service()


def _end_service(host: LabHost, _step: Step) -> None:
    if not host.is_witness:
        host.terminate_service()


def _kill_backend(host: LabHost, _step: Step) -> None:
    host.kill_unit(BACKEND, stay_dead=True)


def _kill_agent(host: LabHost, step: Step) -> None:
    host.kill_unit("agent", stay_dead=step.stay == "dead")


def _kill_watchdog(host: LabHost, step: Step) -> None:
    host.kill_unit("watchdog", stay_dead=step.stay == "dead")


def _quorate_down(host: LabHost, _step: Step) -> None:
    host.stop_quorate()


def _quorate_up(host: LabHost, _step: Step) -> None:
    host.start_quorate()


def _freeze_agent(host: LabHost, step: Step) -> None:
    host.freeze("agent", *(("watchdog",) if step.watchdog else ()))


def _freeze_watchdog(host: LabHost, _step: Step) -> None:
    host.freeze("watchdog")


def _freeze_service(host: LabHost, _step: Step) -> None:
    if not host.is_witness:
        host.freeze_service()


def _freeze_host(host: LabHost, _step: Step) -> str:
    return host.faults.freeze()


def _kill_agent_during(host: LabHost, step: Step) -> str:
    assert step.during is not None
    host.arm_crash(step.during)
    return step.during


def _cpu_hog(host: LabHost, step: Step) -> str:
    return host.faults.start_cpu_hog(step.per_core or LOOPS_PER_CORE)


def _memory_hog(host: LabHost, step: Step) -> str:
    assert step.share is not None
    return host.faults.start_memory_hog(step.share)


def _storm(lab: Lab, step: Step) -> str:
    assert step.per_core is not None
    storms.start(lab.client.host, lab.members(), lab.directory, step.per_core)
    lab.has_storm = True
    return f"a storm of {step.per_core} queries per core"


def _disk_full(host: LabHost, step: Step) -> str:
    assert step.of is not None
    return f"{step.of.value}, {host.fill_disk(step.of) >> 20} MiB were free"


def _disk_stall(host: LabHost, step: Step) -> str:
    assert step.disks is not None
    host.stall_disks(step.disks)
    return ", ".join(step.disks)


def _clock_step(host: LabHost, step: Step) -> str:
    assert step.by is not None
    if host.clock is None:
        raise LabFailed(f"{host.name} was not started with a clock of its own")
    host.clock.step(step.by)
    return f"{step.by:+g} s"


def _config_change(host: LabHost, step: Step) -> str:
    assert step.set is not None
    host.change_config(step.set)
    return ", ".join(f"{key}: {value}" for key, value in step.set.items())


def _host_down(lab: Lab, step: Step) -> str:
    hosts = [lab.hosts[name] for name in lab.select(step.host) if name != CLIENT and lab.hosts[name].is_up]
    for host in hosts:
        host.crash()
    return _describe("host down", hosts)


def _host_up(lab: Lab, step: Step) -> str:
    hosts = [lab.hosts[name] for name in lab.select(step.host) if name != CLIENT and not lab.hosts[name].is_up]
    for host in hosts:
        host.boot()
    return f"hosts up: {', '.join(host.name for host in hosts) or 'all are up'}"


def _hosts_in_site(lab: Lab, site: str | None) -> list[LabHost]:
    return [host for host in lab.hosts.values() if host.host.site == site]


def _site_down(lab: Lab, step: Step) -> str:
    """Disconnect all hosts of the site before crashing them, so that none has time to react to the death of another."""
    hosts = [host for host in _hosts_in_site(lab, step.site) if host.is_up]
    lab.network.link(*(host.name for host in hosts), up=False)
    for host in hosts:
        host.crash()
    return _describe(f"site {step.site} down", hosts)


def _site_up(lab: Lab, step: Step) -> str:
    hosts = [host for host in _hosts_in_site(lab, step.site) if not host.is_up]
    for host in hosts:
        host.boot()
    return _describe(f"site {step.site} up", hosts)


def _site_isolated(lab: Lab, step: Step) -> str:
    inside = [host.name for host in _hosts_in_site(lab, step.site)]
    lab.network.partition(inside, lab.hosts.keys() - inside)
    return f"site {step.site} is cut off from all other sites"


def _link_cut(lab: Lab, step: Step) -> str:
    """Cut the link between two sites. This also affects hosts that are down now and boot later."""
    assert step.between is not None
    lab.network.partition(*([host.name for host in _hosts_in_site(lab, site)] for site in step.between))
    return f"the link between {' and '.join(step.between)} is cut"


def _partition(lab: Lab, step: Step) -> str:
    a = lab.select(step.a)
    b = [name for name in lab.select(step.b) if name not in a]
    lab.network.partition([name for name in a if _is_up(lab, name)], [name for name in b if _is_up(lab, name)])
    return f"cut: {', '.join(a)} from {', '.join(b)}"


def _is_up(lab: Lab, name: str) -> bool:
    return lab.network.hosts[name].is_up


def _one_way(lab: Lab, step: Step) -> str:
    sources = lab.select(step.from_)
    targets = lab.select(step.to)
    lab.network.one_way([name for name in sources if _is_up(lab, name)], [name for name in targets if _is_up(lab, name)])
    return f"nothing passes from {', '.join(sources)} to {', '.join(targets)}"


def _loss(lab: Lab, step: Step) -> str:
    assert step.share is not None
    names = lab.select(step.host)
    lab.network.add_packet_loss(names, step.share)
    return f"{step.share:.0%} of the packets are lost: {', '.join(names)}"


def _coordinator_leader_kill(lab: Lab, _step: Step) -> str:
    name = lab.select(Role.COORDINATOR_LEADER)[0]
    if not lab.hosts[name].is_running:
        raise NoTarget(f"the coordinator's leader was on {name}, which is down or frozen")
    lab.hosts[name].coordinator.stop(signal.SIGKILL)
    return f"the coordinator's leader killed: {name}"


def _coordinator_hosts(lab: Lab, step: Step, *, is_down: bool) -> list[LabHost]:
    hosts = _active_hosts(lab, step) if step.host else lab.hosts.values()
    return [host for host in hosts if host.is_running and host.coordinator.is_down == is_down]


def _coordinator_down(lab: Lab, step: Step) -> str:
    hosts = _coordinator_hosts(lab, step, is_down=False)
    for host in hosts:
        host.coordinator.stop()
    return _describe("coordinator stopped cleanly", hosts)


def _coordinator_up(lab: Lab, step: Step) -> str:
    hosts = _coordinator_hosts(lab, step, is_down=True)
    for host in hosts:
        host.coordinator.start()
    return _describe("coordinator started", hosts)


def _coordinator_wipe(lab: Lab, _step: Step) -> str:
    for host in lab.hosts.values():
        host.coordinator.wipe()
    return "coordinator killed and wiped"


def _coordinator_replace(lab: Lab, step: Step) -> str:
    hosts = _active_hosts(lab, step)
    for host in hosts:
        host.coordinator.replace()
    return _describe("new, empty coordinator", hosts)


def _leaders_servers(lab: Lab) -> list[Server]:
    return [lab.hosts[name].coordinator for name in lab.scenario.coordinator_cluster_of(lab.leader())]


def _coordinator_snapshot(lab: Lab, _step: Step) -> str:
    lab.coordinator.save_snapshot(_leaders_servers(lab)[0], lab.directory / SNAPSHOT)
    return "snapshot of the coordinator saved"


def _coordinator_restore(lab: Lab, _step: Step) -> str:
    lab.coordinator.restore_snapshot(_leaders_servers(lab), lab.directory / SNAPSHOT)
    return "coordinator restored"


def _dns_down(lab: Lab, step: Step) -> str:
    lab.endpoints.stop(stay_dead=step.stay == "dead")
    return "name server killed" if step.stay == "dead" else "name server frozen"


def _dns_up(lab: Lab, _step: Step) -> str:
    lab.endpoints.resume()
    return "name server goes on"


def _heal(lab: Lab, _step: Step) -> str:
    lab.network.heal()
    lab.healed_ns = now_ns()
    if lab.has_storm:
        storms.stop(lab.client.host, lab.members())
        lab.has_storm = False
    for host in lab.hosts.values():
        host.heal()
    lab.endpoints.resume()
    return "healed"


_FAULTS: Mapping[Fault, Callable[[Lab, Step], str]] = {
    Fault.KILL_SERVICE: _on_each_host("service killed", _kill_service),
    Fault.END_SERVICE: _on_each_host("service asked to end", _end_service),
    Fault.KILL_BACKEND: _on_each_host("backend killed", _kill_backend),
    Fault.KILL_AGENT: _on_each_host("agent killed", _kill_agent),
    Fault.KILL_WATCHDOG: _on_each_host("watchdog killed", _kill_watchdog),
    Fault.QUORATE_DOWN: _on_each_host("quorate stopped", _quorate_down),
    Fault.QUORATE_UP: _on_each_host("quorate started", _quorate_up),
    Fault.FREEZE_AGENT: _on_each_host("agent frozen", _freeze_agent),
    Fault.FREEZE_WATCHDOG: _on_each_host("watchdog frozen", _freeze_watchdog),
    Fault.FREEZE_SERVICE: _on_each_host("service frozen", _freeze_service),
    Fault.FREEZE_HOST: _on_each_host("host frozen", _freeze_host),
    Fault.KILL_AGENT_DURING: _on_each_host("agent is to die", _kill_agent_during),
    Fault.CPU_HOG: _on_each_host("processors busy", _cpu_hog),
    Fault.MEMORY_HOG: _on_each_host("memory used", _memory_hog),
    Fault.DISK_FULL: _on_each_host("disk full", _disk_full),
    Fault.DISK_STALL: _on_each_host("disks stalled", _disk_stall),
    Fault.CLOCK_STEP: _on_each_host("wall clock moved", _clock_step),
    Fault.CONFIG_CHANGE: _on_each_host("configuration changed", _config_change),
    Fault.STORM: _storm,
    Fault.HOST_DOWN: _host_down,
    Fault.HOST_UP: _host_up,
    Fault.SITE_DOWN: _site_down,
    Fault.SITE_UP: _site_up,
    Fault.SITE_ISOLATED: _site_isolated,
    Fault.LINK_CUT: _link_cut,
    Fault.PARTITION: _partition,
    Fault.ONE_WAY: _one_way,
    Fault.LOSS: _loss,
    Fault.COORDINATOR_LEADER_KILL: _coordinator_leader_kill,
    Fault.COORDINATOR_DOWN: _coordinator_down,
    Fault.COORDINATOR_UP: _coordinator_up,
    Fault.COORDINATOR_WIPE: _coordinator_wipe,
    Fault.COORDINATOR_REPLACE: _coordinator_replace,
    Fault.COORDINATOR_SNAPSHOT: _coordinator_snapshot,
    Fault.COORDINATOR_RESTORE: _coordinator_restore,
    Fault.DNS_DOWN: _dns_down,
    Fault.DNS_UP: _dns_up,
    Fault.HEAL: _heal,
}


def _command(lab: Lab, step: Step) -> str:
    """Run the step's quorate command on a running member, as an operator would. The returned message includes the exit code."""
    assert step.command is not None
    host = next((host for host in lab.members() if host.is_running and (step.host is None or host.name in lab.select(step.host))), None)
    if host is None:
        raise NoTarget("no member is up on which a command could be given")
    settings = [f"{key}={value}" for key, value in lab.environment_of(host).items()]
    args = shlex.split(step.command)
    result = host.host.run(["env", *settings, sys.executable, "-m", "agent", *args], COMMAND_TIMEOUT_S)
    last_line = (result.stdout + result.stderr).strip().splitlines()[-1:]
    return f"quorate {step.command} on {host.name}: exit {result.returncode} {' '.join(last_line)}"


def _shell(lab: Lab, step: Step) -> str:
    """Run the step's script on each of its hosts, or on the first running member. If the script fails, the run fails."""
    assert step.shell is not None
    hosts = _active_hosts(lab, step) if step.host is not None else [host for host in lab.members() if host.is_running][:1]
    if step.host is not None and list(lab.select(step.host)) == [CLIENT]:
        hosts = [copy.copy(lab.members()[0])]  # for the variables and programs of the engine
        hosts[0].host = lab.client.host
    for host in hosts:
        lab.run_script(host, step.shell)
    return _describe(step.name, hosts)
