"""The life cycle of one lab: its hosts, the coordinator, the group, the client and the observer, from a scenario until their removal.

    with Lab(scenario, on_progress) as lab:
        lab.start()                 # waits until one primary accepts writes and every other member streams
        lab.hosts["h1"].kill_service()

A failure of the lab itself raises LabFailed with the end of each log, and so does a group that does not start at all. Failures of quorate
after the first step show up in the figures instead.
"""

import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from types import TracebackType
from typing import Any, Self

import yaml

from agent.configuration.engine_section import sentinel_of
from agent.configuration.loader import load
from agent.configuration.model import Configuration
from agent.toolkit.errors import ConfigurationError
from tests.install import needs
from tests.lab import busy
from tests.lab.cloud import start_cloud
from tests.lab.coordinators import COORDINATORS
from tests.lab.coordinators.server import Server
from tests.lab.dns_endpoints import CONSUL_DNS_PORT, FULL_NAME, DnsEndpoints
from tests.lab.engines import ENGINES
from tests.lab.engines.base import ConfigTree, LeaderSource
from tests.lab.faults import cgroups, disks
from tests.lab.faults.host_faults import FakeWallClock
from tests.lab.faults.throttled_disks import ThrottledDisks
from tests.lab.group_file import API_PORT, configuration, configured_members
from tests.lab.host import LabHost, disk_path, script_command, write_secrets
from tests.lab.measurement import pager
from tests.lab.measurement.alert_recorder import AlertRecorder
from tests.lab.measurement.polling_connection import now_ns
from tests.lab.measurement.processes import Client, Observer, TimelineEntry
from tests.lab.network import ROOT, Host, LabFailed, Network, unsupported_reason
from tests.lab.other_groups import RunningGroup
from tests.lab.scenario import GROUP, InvalidScenario, Scenario
from tests.lab.steps import CLIENT, SHOWN_CHARACTERS, Disk, Role, Selector, names_of
from tests.polling import WAIT_LIMIT_S
from tests.servers import pgbackrest
from tests.servers.postgres import chown_to_os_user

FIRST_NUMBER = 11
CLIENT_NUMBER = 200
OBSERVER_NUMBER = 250
POLL_S = 0.1
STARTUP_TIMEOUT_S = float(os.environ.get("LAB_WHOLE_S", WAIT_LIMIT_S))
SMALL_DISKS: Mapping[Disk, tuple[int, int]] = {Disk.DATA: (1536 << 20, 0o755), Disk.STATE: (64 << 20, 0o700)}
"""The size and mode of each small file system.

The data disk holds Postgres, the WAL of dozens of failovers and a base backup. The state disk holds all decision records.
"""
MIN_INITIAL_ROWS = 10
SCRIPT_TIMEOUT_S = 60.0
BACKUPS_DIRECTORY = "pgbackrest"
NOTIFICATIONS = "notifications.log"
MAX_OUTPUT_CHARACTERS = 2000
MEMORY_BYTES = 3 << 30
"""The maximum size of the files of an in-memory lab."""

ProgressCallback = Callable[[str], None]


def missing_requirement(coordinator: str, engine: str = "postgres") -> tuple[str, str] | None:
    """Return why a lab with this coordinator and engine cannot run here and how to fix that, or None if it can run."""
    if reason := unsupported_reason():
        return reason, "run as root on Linux with iproute2 and nftables"
    if (missing := ENGINES[engine]().missing_requirement()) is not None:
        return missing
    part = needs.PARTS[COORDINATORS[coordinator].part]
    return (part.left_out, part.hint) if part.find() is None else None


class Lab:
    """Everything that runs for one scenario.

    `coordinator` is a key of COORDINATORS. `in_memory` keeps all files on a tmpfs. For `untimed`, see `effective_timeout_s`.
    """

    def __init__(
        self,
        scenario: Scenario,
        on_progress: ProgressCallback,
        *,
        coordinator: str | None = None,
        in_memory: bool = False,
        untimed: bool = False,
    ) -> None:
        if not scenario.runs_on(coordinator):
            raise InvalidScenario((f"coordinator.type: this scenario needs {scenario.coordinator.type}",))
        self.coordinator_name = coordinator or scenario.default_coordinator
        self.coordinator = COORDINATORS[self.coordinator_name]
        for engine in (scenario.engine, *(other.engine for other in scenario.other_groups.values())):
            if (missing := missing_requirement(self.coordinator_name, engine)) is not None:
                raise LabFailed("; ".join(missing))
        self.scenario = scenario
        self.engine = ENGINES[scenario.engine]()
        self.on_progress = on_progress
        self.timeline: list[TimelineEntry] = []
        self.leader_at_fault: tuple[str, int] | None = None
        """The leader and the time at the start of the last fault that may require fencing."""
        self.healed_ns: int | None = None
        """When the last `heal` restored the network."""
        self.has_storm = False
        self.script_failures: list[str] = []
        """A message for each script that failed."""
        self.phases: list[tuple[str, int]] = []
        """The name and start time of each phase."""
        self.recoveries_s: dict[str, float] = {}
        """For each phase in which the scenario waited for `whole`, the time from its start until the group was healthy."""
        self._began_s = time.monotonic()
        cgroups.remove_stale()
        self._in_memory = in_memory
        self._untimed = untimed
        self._throttled_disks: dict[str, ThrottledDisks] = {}
        if scenario.small_disks or in_memory or scenario.busy:
            disks.unshare_mounts()
        if scenario.backups:
            pgbackrest.program()  # the hosts inherit PATH when they boot
        self.network = Network(self._on_unit_event)
        self.directory = self.network.directory
        if in_memory:
            disks.mount_small(self.directory, MEMORY_BYTES, 0o755)
        self.hosts: dict[str, LabHost] = {}
        self.other_groups: list[RunningGroup] = []
        self.renew_s: float
        """The period in which the agents observe the primary."""
        self.ttl_s: float
        self.step_periods_s: list[tuple[float, float]] = []
        """When each step began and ended."""
        self.client: Client
        self.endpoints: DnsEndpoints
        self.observer: Observer
        self.alert_recorder: AlertRecorder | None = None

    def effective_timeout_s(self, normal_s: float) -> float:
        """Return the timeout for a step to take effect: `normal_s`, or several minutes if the lab does not check durations."""
        if self.scenario.busy is not None:
            return busy.timeout_s(self.scenario.busy)
        return max(normal_s, WAIT_LIMIT_S) if self._untimed else normal_s

    # ------------------------------------------------------------------ startup

    def start(self) -> None:
        """Start everything, and wait until the group is healthy and the first rows are acknowledged."""
        self.progress("hosts")
        self.make_hosts()
        for host in self.hosts.values():
            host.coordinator.start()
        self.progress("services")
        self._prepare_services()
        self.endpoints.start()
        self._write_configuration()
        for script in self.scenario.before:
            for name in self.select(script.host):
                self.run_script(self.hosts[name], script.shell)
        if self.script_failures:
            raise LabFailed("\n".join(self.script_failures))
        self.observer.start()
        if self.scenario.start.quorate:
            for host in self.hosts.values():
                host.start_quorate()
        self.progress(self.coordinator.part)
        takes_writes = self.observer.coordinator_takes_writes
        self._wait(lambda: takes_writes and takes_writes[-1][1], WAIT_LIMIT_S, "the coordinator accepts writes")
        if self.scenario.start.coordinator_leader is not None:
            self.make_coordinator_leader(self.scenario.start.coordinator_leader)
        if self.scenario.start.quorate:
            self._wait_for_the_group()
        self.start_client()
        self.progress(f"whole, led by {self.leader()}")

    def _prepare_services(self) -> None:
        for host in self.hosts.values():
            host.has_used_database = self.scenario.has_used_database
            host.prepare(self.scenario.settings)
        if self.scenario.backups:
            self._prepare_backups()
        if self.scenario.busy is not None:
            busy.flush_data_disks(self.members())
        for group in self.other_groups:
            for member in group.members:
                member.has_used_database = self.scenario.has_used_database
                member.prepare(group.spec.settings)

    def _prepare_backups(self) -> None:
        """Write each member's pgbackrest.conf, and make its server archive WAL."""
        directory = self.directory / BACKUPS_DIRECTORY
        directory.mkdir()
        chown_to_os_user(directory)
        repositories = pgbackrest.Repositories(directory=directory)
        for host in self.members():
            server = host.server
            assert server is not None
            config = repositories.write_config(host.name, server.data_dir, server.socket_dir, server.port)
            with server.config_file.open("a") as file:
                file.writelines(f"{name} = '{value}'\n" for name, value in repositories.settings(config).items())

    def _wait_for_the_group(self) -> None:
        self.progress("the group")
        self._wait(self.is_healthy, self.effective_timeout_s(STARTUP_TIMEOUT_S), "the group is whole", pause_s=0.2)
        if self.engine.leader_source is not LeaderSource.SENTINEL:
            voters = [self.hosts[name] for name in self.scenario.coordinator_cluster_of(self.leader())]
            self._wait(lambda: all(host.is_trusted for host in voters), WAIT_LIMIT_S, "the state of every voter is trusted")
        self._wait(lambda: self.endpoints.all_point_to(self.leader()), WAIT_LIMIT_S, "the names point to the leader")

    def start_client(self) -> None:
        """Start the clients and the samplers that the scenario needs, and wait until the first rows are acknowledged."""
        if self.scenario.expect.vip_overlap_s_max is not None:
            for host in self.members():
                host.start_vip_sampler(str(self.scenario.routing.vip))
        if self.alert_recorder is not None:
            self.alert_recorder.start()
        self.client.start()
        if self.scenario.busy is not None:
            busy.start_load(self.scenario, self.client.host, self.members(), self.directory / "load.log")
        for group in self.other_groups:
            group.client.start()
            for member in group.members if group.spec.vips else ():
                member.start_vip_sampler(group.spec.vips[str(member.host.site)])
        clients = [self.client, *(group.client for group in self.other_groups if not group.spec.is_added_later)]
        self._wait(lambda: all(len(item.ledger()) >= MIN_INITIAL_ROWS for item in clients), WAIT_LIMIT_S, "the first rows are acknowledged")

    @property
    def clients(self) -> list[Client]:
        return [self.client, *(group.client for group in self.other_groups)]

    def make_hosts(self) -> None:
        """Create and boot the hosts, without starting any service on them."""
        names = list(self.scenario.hosts)
        addresses = {name: f"192.0.2.{FIRST_NUMBER + index}" for index, name in enumerate(names)}
        self.network.add_sites({link.between: link.round_trip for link in self.scenario.links})
        for index, name in enumerate(names):
            self._make_host_directory(self.directory / name)
            host = self.network.add(name, FIRST_NUMBER + index, self.scenario.hosts[name].site)
            server = self._server_on(host, addresses)
            file = self.directory / name / "quorate.yaml"
            self.hosts[name] = LabHost(host, self.directory / name, server, file, self.engine, self.scenario.hosts[name].witness)
            if self.scenario.busy is not None:
                self.hosts[name].busy = self.scenario.busy
                self.hosts[name].throttled_disks = self._throttled_disks[name]
                self._throttled_disks[name].add_host(host.namespaces.pid)
            if self.scenario.has_clock_steps:
                self.hosts[name].clock = FakeWallClock(self.directory / name / "clock")
            if self.scenario.has_hogs:
                self.hosts[name].faults.create_cgroups()
        self._make_outside_hosts(addresses)

    def _server_on(self, host: Host, addresses: Mapping[str, str]) -> Server:
        program = needs.find(self.coordinator.part)
        assert program is not None
        return Server(
            self.coordinator,
            program,
            host,
            disk_path(self.directory / host.name, Disk.COORDINATOR),
            self.directory / host.name / "coordinator.log",
            cluster={name: addresses[name] for name in self.scenario.coordinator_cluster_of(host.name)},
            settings=self.scenario.coordinator.settings.get(self.coordinator.name, {}),
            starts_quickly=not self.scenario.sites and self.scenario.busy is None,
            dns_port=None if self.scenario.routing.consul_service is None else CONSUL_DNS_PORT,
            has_users=not self.scenario.enables_authentication,
        )

    def _make_outside_hosts(self, addresses: dict[str, str]) -> None:
        """Create the hosts of the observer and the client, and prepare what runs on them."""
        observer_host = self.network.add("observer", OBSERVER_NUMBER)
        has_sentinels = self.engine.leader_source is LeaderSource.SENTINEL
        self.observer = Observer(observer_host, self.directory / "observer", self.coordinator_name, addresses, has_sentinels)
        vip = str(self.scenario.routing.vip).split("/")[0] if self.scenario.through == "vip" else None
        dns_name = FULL_NAME if self.scenario.through == "name" else ""
        plan = self.engine.client_plan(self.directory / CLIENT, self.members(), dns_name or vip, self.scenario.workload.every)
        plan = replace(plan, wait_for=self.scenario.workload.wait_for, dns_name=dns_name, name_server=f"192.0.2.{CLIENT_NUMBER}")
        if self.scenario.busy is not None:
            plan = busy.patient_client(plan)
        self.client = Client(self.network.add(CLIENT, CLIENT_NUMBER), plan, self.engine.client_module)
        for name, spec in self.scenario.other_groups.items():
            directory = self.directory / f"{CLIENT}.{name}"
            self.other_groups.append(RunningGroup(name, spec, self.members(), self.client.host, directory, self.scenario.workload.every))
        if self.scenario.expect.critical_alerts is not None:
            targets = [f"{address}:{API_PORT}" for address in addresses.values()]
            self.alert_recorder = AlertRecorder(observer_host, self.directory / "prometheus", self.observer, targets)
        members = {name: addresses[name] for name in self.scenario.members}
        self.endpoints = DnsEndpoints(
            self.scenario.routing, self.directory / "signposts", self.client.host, observer_host, members, addresses
        )

    def _make_host_directory(self, directory: Path) -> None:
        """Create a host's directory with its file systems. They must be mounted before the host boots, or it would not see them."""
        directory.mkdir(mode=0o755)
        for disk in self.scenario.small_disks:
            disks.mount_small(disk_path(directory, disk), *SMALL_DISKS[disk])
        if self.scenario.busy is not None:
            self._throttled_disks[directory.name] = busy.create_disks(self.scenario.busy, directory)

    def _write_configuration(self) -> None:
        secrets = write_secrets(self.directory)
        addresses = {name: host.address for name, host in self.hosts.items()}
        keys = self.engine.config(self.members(), secrets)
        other_keys = {group.name: group.engine.config(group.members, secrets) for group in self.other_groups}
        channels = self._start_pager()
        cloud = self._start_cloud()
        for name, host in self.hosts.items():
            paths = {"state": host.state_dir, "secrets": secrets, "backups": self.directory / BACKUPS_DIRECTORY}
            tree = configuration(
                self.scenario,
                addresses,
                name,
                paths,
                keys,
                self.endpoints.dns,
                cloud,
                coordinator=self.coordinator,
                other_configs=other_keys,
            )
            host.config_file.write_text(yaml.safe_dump(tree | channels, sort_keys=False))
        group = self._load_configuration(next(iter(self.hosts.values())).config_file).groups[GROUP]
        self.renew_s = sentinel_of(group).every if group.has_external_failover else group.lease.renew
        self.ttl_s = group.lease.ttl

    def _start_cloud(self) -> ConfigTree | None:
        routing = self.scenario.routing
        if routing.vip is None or routing.cloud_delay is None:
            return None
        members = {host.name: host.address for host in self.members()}
        return start_cloud(self.client.host, self.directory, routing.vip, routing.cloud_delay, members)

    def _start_pager(self) -> ConfigTree:
        """Start the webhook receiver, and return the part of quorate.yaml that sends notifications to it."""
        host = self.client.host
        command = [sys.executable, "-m", "tests.lab.measurement.pager", host.address, str(self.directory / NOTIFICATIONS)]
        host.start_unit("pager", command, self.directory / "pager.log", {"PYTHONPATH": str(ROOT)})
        return {"notifications": {"pager": {"webhook": {"url": f"http://{host.address}:{pager.PORT}/"}}}}

    def notifications(self) -> list[pager.Notification]:
        return pager.read_notifications(self.directory / NOTIFICATIONS)

    @staticmethod
    def _load_configuration(file: Path) -> Configuration:
        """Raise InvalidScenario with quorate's messages if the configuration is invalid, since that is a mistake in the scenario."""
        try:
            return load(file, {})
        except ConfigurationError as error:
            raise InvalidScenario(tuple(f"group: {line.removeprefix(f'{file}:')}" for line in str(error).splitlines())) from None

    def make_coordinator_leader(self, name: str) -> None:
        def send_to_leader(method: str, path: str, body: bytes) -> bytes:
            url = self.hosts[self.observer.coordinator_leader or name].coordinator.url
            return self.observer.request(url + path, method, body.decode(), timeout_s=5.0)[1].encode()

        def is_leader() -> bool:
            if self.observer.coordinator_leader == name:
                return True
            with suppress(ValueError, KeyError):
                self.coordinator.transfer_leadership(send_to_leader, name)
            return False

        self._wait(is_leader, WAIT_LIMIT_S, f"{name} leads the coordinator", pause_s=0.3)

    def is_healthy(self) -> bool:
        """Return whether the lease is held, all other members stream from one primary and, in sync mode, one in its site is synchronous."""
        holder = self.observer.holder
        if holder is None or holder.state != "held" or not self.all_streaming():
            return False
        scenario = self.scenario
        has_standby = any(name != holder.name and name in scenario.coordinator_cluster_of(holder.name) for name in scenario.members)
        return self.observer.sync_set != () or not has_standby

    def has_recovered(self, since_ns: int) -> bool:
        """Return whether the group is healthy and has acknowledged a write that was sent after `since_ns`."""
        return self.is_healthy() and self.has_write_since(since_ns)

    def is_taken_over(self, leader: str) -> bool:
        """Return whether a node other than `leader` holds the lease and accepts writes."""
        holder = self.observer.holder
        return holder is not None and holder.state == "held" and holder.name != leader and self.has_write_since(holder.at_ns)

    def has_alerted(self) -> bool:
        """Return whether all expected critical alerts have fired."""
        return self.alert_recorder is not None and self.alert_recorder.fired.keys() >= {*(self.scenario.expect.critical_alerts or ())}

    def has_write_since(self, since_ns: int) -> bool:
        """Return whether a write that was sent after `since_ns` has been acknowledged."""
        return any(row.sent_ns > since_ns for row in self.client.ledger())

    def _wait(self, condition: Callable[[], object], timeout_s: float, description: str, pause_s: float = POLL_S) -> None:
        deadline_s = time.monotonic() + timeout_s
        while not condition():
            if time.monotonic() > deadline_s:
                raise LabFailed(f"not within {timeout_s:g} s: {description}\n{self.log_tails()}")
            time.sleep(pause_s)

    # ------------------------------------------------------------------ operator commands and scripts

    def environment_of(self, host: LabHost) -> dict[str, str]:
        """Return the environment in which an operator runs `quorate` on this host."""
        return {
            "PYTHONPATH": str(ROOT),
            "QUORATE_CONFIG": str(host.config_file),
            "QUORATE_NODE": host.name,
            "QUORATE_TOKEN_FILE": str(self.directory / "secrets" / "operator"),
            "COLUMNS": "200",
        }

    def run_script(self, host: LabHost, script: str) -> None:
        """Run a bash script as root on this host, and add its output to the timeline. A failure is recorded in `script_failures`."""
        settings = {**self.environment_of(host), "LAB": str(self.directory), "ADDRESS": host.address, "COORDINATOR": self.coordinator_name}
        for member in (*host.other_groups, host):
            settings |= member.engine.environment(member)
        settings["SCRIPT_S"] = f"{self.effective_timeout_s(SCRIPT_TIMEOUT_S):.0f}"
        settings["PATH"] = os.pathsep.join((str(Path(sys.executable).parent), settings.pop("BIN", ""), os.environ["PATH"]))
        assignments = [f"{key}={value}" for key, value in settings.items()]
        try:
            command = ["env", *assignments, *script_command(script)]
            result = host.host.run(command, self.effective_timeout_s(SCRIPT_TIMEOUT_S))
            output = (result.stdout + result.stderr).strip()
            exit_code = result.returncode
        except subprocess.TimeoutExpired:
            output = f"not done within {self.effective_timeout_s(SCRIPT_TIMEOUT_S):g} s"
            exit_code = 1
        one_line = " ".join(script.split())
        self.note(f"{host.name}$ {one_line[:SHOWN_CHARACTERS]}: exit {exit_code}{': ' if output else ''}{output}")
        if exit_code:
            self.progress(f"the script failed on {host.name}: {output[-MAX_OUTPUT_CHARACTERS:]}")
            self.script_failures.append(f"{host.name}: `{one_line}` failed: {output[-MAX_OUTPUT_CHARACTERS:]}")

    # ------------------------------------------------------------------ current state

    def leader(self) -> str:
        """Return the current or last holder of the lease. Before the first lease, return the member whose service is the primary."""
        if (holder := self.observer.holder) is not None:
            return holder.name
        if (primary := self.primary()) is not None:
            return primary.name
        raise LabFailed("there is no leader yet")

    def primary(self) -> LabHost | None:
        """Return the member whose service is the primary, or None if there is not exactly one."""
        primaries = self.engine.leaders(self.members())
        return primaries[0] if len(primaries) == 1 else None

    def members(self) -> list[LabHost]:
        return [self.hosts[name] for name in self.scenario.members]

    def crashes(self) -> int:
        """Return how many agents have died at a configured crash point."""
        for host in self.hosts.values():
            host.disarm_crash()
        return sum(host.crashes for host in self.hosts.values())

    def all_streaming(self) -> bool:
        """Return whether there is one primary, and every other member in its quorate.yaml is a working standby."""
        primary = self.primary()
        if primary is None:
            return False
        names = configured_members(primary.config_file.read_text())
        return self.engine.has_all_standbys(primary, [host for host in self.members() if host.name in names])

    def select(self, selector: Selector | None) -> list[str]:
        """Return the names of the hosts that the selector matches now, in order and without duplicates. They may include the client."""
        names: dict[str, None] = {}
        for name in names_of(selector):
            names |= dict.fromkeys(self._resolve(name))
        return list(names)

    def _resolve(self, name: str) -> Iterable[str]:
        if name == Role.LEADER:
            return (self.leader(),)
        if name == Role.STANDBY:
            return [host.name for host in self.members() if host.is_up and host.name != self.leader()]
        if name == Role.WITNESS:
            return self.scenario.witnesses
        if name == Role.COORDINATOR_LEADER:
            if self.observer.coordinator_leader is None:
                raise LabFailed("the coordinator has no leader")
            return (self.observer.coordinator_leader,)
        if name == Role.ALL:
            return (*self.hosts, CLIENT)
        return (name,)

    # ------------------------------------------------------------------ reporting

    def progress(self, sentence: str) -> None:
        """Print a progress message with the elapsed time."""
        self.on_progress(f"{time.monotonic() - self._began_s:6.1f} s  {sentence}")

    def note(self, description: str) -> None:
        """Add an entry to the timeline."""
        self.timeline.append(TimelineEntry(now_ns(), description))

    def _on_unit_event(self, host: str, message: dict[str, Any]) -> None:
        if message.get("ended") or message.get("started"):
            event = "ended" if "ended" in message else "started"
            unit = message[event]
            self.timeline.append(TimelineEntry(int(message["at_ns"]), f"{host}: {unit} {event}"))

    def log_tails(self) -> str:
        """Return the state of the lease and the last lines of all logs."""
        holder = self.observer.holder
        lease = "no lease yet" if holder is None else f"lease: epoch {holder.epoch}, {holder.state} by {holder.name}"
        return "\n".join([lease, *(host.log_tails(15) for host in self.hosts.values())])

    # ------------------------------------------------------------------ shutdown

    def save_logs(self, target: Path) -> None:
        """Copy all logs, samples and configuration files to a directory that outlives the lab."""
        for pattern in (
            "*.log",
            "*/*.log",
            "*/pg/*.log",
            *(
                pattern
                for name in self.scenario.other_groups
                for pattern in (f"*/{name}/*.log", f"*/{name}/pg/*.log", f"{CLIENT}.{name}/*")
            ),
            "*/quorate.yaml",
            "client/*",
            "observer/*",
            "prometheus/log",
            "prometheus/*.yml",
            "*/local/samples",
            "*/state/*/records/*",
        ):
            for file in self.directory.glob(pattern):
                destination = target / file.relative_to(self.directory)
                destination.parent.mkdir(parents=True, exist_ok=True)
                shutil.copyfile(file, destination)

    def close(self) -> None:
        """Stop all processes and remove all files."""
        for throttled in self._throttled_disks.values():
            throttled.release()
        with suppress(AttributeError):  # the lab may have failed before they were created
            for client in self.clients:
                client.close()
            self.observer.close()
        self.network.close(before_removal=self._unmount)
        cgroups.remove(os.getpid())

    def _unmount(self) -> None:
        for host in self.hosts.values():
            for disk in self.scenario.small_disks:
                disks.unmount(disk_path(host.directory, disk))
        for throttled in self._throttled_disks.values():
            throttled.unmount()
        if self._in_memory:
            disks.unmount(self.directory)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.close()


def entries_since(timeline: Iterable[TimelineEntry], at_ns: int) -> list[TimelineEntry]:
    """Return the timeline entries from `at_ns` on, sorted by time."""
    return sorted((replace(entry) for entry in timeline if entry.at_ns >= at_ns), key=lambda entry: entry.at_ns)
