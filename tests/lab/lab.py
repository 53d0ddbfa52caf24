"""The life cycle of one lab: its hosts, Consul, the group, the client and the observer, built from a scenario and removed at the end.

    with Lab(scenario, on_progress) as lab:
        lab.start()                 # waits until one primary accepts writes and every other member streams
        lab.hosts["h1"].kill_service()

A failure of the lab itself raises LabFailed with the end of each log, and so does a group that does not start at all. Failures of quorate
after the first step show up in the figures instead.
"""

from __future__ import annotations

import json
import os
import shlex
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

from agent.configuration.loader import load
from agent.toolkit.errors import ConfigurationError
from tests.install import needs
from tests.lab import cgroups, disks, pager
from tests.lab.alerting import Alerting
from tests.lab.engines import ENGINES
from tests.lab.engines.base import LeaderIsNamedBy, Tree
from tests.lab.group_file import API_PORT, CONSUL_PORT, configuration, members_in
from tests.lab.host import LabHost, place_of, write_secrets
from tests.lab.misery import Clock
from tests.lab.network import ROOT, LabFailed, Network, why_impossible
from tests.lab.other_groups import RunningGroup
from tests.lab.scenario import GROUP, BadScenario, Scenario
from tests.lab.servers.consul.consul import ServerPlan
from tests.lab.signposts import CONSUL_DNS_PORT, Signposts
from tests.lab.steps import CLIENT, SHOWN_CHARACTERS, Disk, Role, Selector, names_of
from tests.lab.telling import Telling
from tests.lab.watching import Client, Observer, Said
from tests.lab.wire import now_ns
from tests.polling import PATIENCE_S

FIRST_NUMBER = 11
CLIENT_NUMBER = 200
OBSERVER_NUMBER = 250
POLL_S = 0.1
WHOLE_S = float(os.environ.get("LAB_WHOLE_S", PATIENCE_S))
SMALL: Mapping[Disk, tuple[int, int]] = {Disk.DATA: (1536 << 20, 0o755), Disk.STATE: (64 << 20, 0o700)}
"""The size and mode of each small file system.

The data disk holds Postgres, the WAL of dozens of failovers and a base backup. The state disk holds all decision records.
"""
FIRST_ROWS = 10
SCRIPT_S = 60.0
FUNCTIONS = Path(__file__).with_name("operator.sh")
NOTIFICATIONS = "notifications.log"
SAID_CHARACTERS = 2000
MEMORY_BYTES = 3 << 30
"""The maximum size of the files of an in-memory lab."""

Say = Callable[[str], None]


def what_is_missing(engine: str = "postgres") -> tuple[str, str] | None:
    """Return why a lab with this engine cannot run here and how to fix that, or None if it can run."""
    if why := why_impossible():
        return why, "run as root on Linux with iproute2 and nftables"
    if (missing := ENGINES[engine]().what_is_missing()) is not None:
        return missing
    consul = needs.PARTS["Consul"]
    return (consul.left_out, consul.how) if consul.find() is None else None


class Lab:
    """Everything that runs for one scenario. `in_memory` keeps all files on a tmpfs. For `untimed`, see `effective_timeout_s`."""

    def __init__(self, scenario: Scenario, say: Say, *, in_memory: bool = False, untimed: bool = False) -> None:
        for engine in (scenario.engine, *(other.engine for other in scenario.other_groups.values())):
            if (missing := what_is_missing(engine)) is not None:
                raise LabFailed("; ".join(missing))
        self.scenario = scenario
        self.engine = ENGINES[scenario.engine]()
        self.say = say
        self.said: list[Said] = []
        self.suspect: tuple[str, int] | None = None
        """The leader and the time at the start of the last fault that may require fencing."""
        self.healed_ns: int | None = None
        """When the last `heal` restored the network."""
        self.complaints: list[str] = []
        """A message for each script that failed."""
        self.phases: list[tuple[str, int]] = []
        """The name and start time of each phase."""
        self._began_s = time.monotonic()
        cgroups.sweep()
        self._in_memory = in_memory
        self._untimed = untimed
        if scenario.small_disks or in_memory:
            disks.own_mounts()
        self.network = Network(self._heard)
        self.folder = self.network.folder
        if in_memory:
            disks.mount_small(self.folder, MEMORY_BYTES, 0o755)
        self.hosts: dict[str, LabHost] = {}
        self.other_groups: list[RunningGroup] = []
        self.client: Client
        self.endpoints: Signposts
        self.observer: Observer
        self.telling: Telling | None = None
        self.alerting: Alerting | None = None

    def patience_s(self, usual_s: float) -> float:
        """Return how long to wait for the effect of a step. A timeout is itself a check of a duration, so an untimed lab waits minutes."""
        return max(usual_s, PATIENCE_S) if self._untimed else usual_s

    # ------------------------------------------------------------------ startup

    def start(self) -> None:
        """Start everything, and wait until the group is healthy and the first rows are acknowledged."""
        self.progress("hosts")
        self.make_hosts()
        for host in self.hosts.values():
            host.start_consul()
        self.progress("services")
        self._prepare_services()
        self.endpoints.start()
        self._write_configuration()
        for script in self.scenario.before:
            for name in self.select(script.host):
                self.run_script(self.hosts[name], script.shell)
        if self.complaints:
            raise LabFailed("\n".join(self.complaints))
        self.observer.start()
        if self.scenario.start.quorate:
            for host in self.hosts.values():
                host.start_quorate()
        self.progress("Consul")
        self._wait(
            lambda: self.observer.consul_takes_writes[-1:] and self.observer.consul_takes_writes[-1][1], PATIENCE_S, "Consul takes writes"
        )
        if self.scenario.start.consul_leader is not None:
            self._make_consul_leader(self.scenario.start.consul_leader)
        if self.scenario.start.quorate:
            self._wait_for_the_group()
        self.start_client()
        self.progress(f"whole, led by {self.leader()}")

    def _prepare_services(self) -> None:
        for host in self.hosts.values():
            host.prepare(self.scenario.settings)
        for group in self.other_groups:
            for member in group.members:
                member.prepare(group.given.settings)

    def _wait_for_the_group(self) -> None:
        self.progress("the group")
        self._wait(self.is_whole, WHOLE_S, "the group is whole", pause_s=0.2)
        if self.engine.named_by is not LeaderIsNamedBy.SENTINEL:
            voters = [self.hosts[name] for name in self.scenario.consul_cluster_of(self.leader())]
            self._wait(lambda: all(host.is_trusted for host in voters), PATIENCE_S, "the state of every voter is trusted")
        self._wait(lambda: self.endpoints.point_to(self.leader()), PATIENCE_S, "the names point to the leader")

    def start_client(self) -> None:
        """Start the clients and the samplers that the scenario needs, and wait until the first rows are acknowledged."""
        if self.scenario.expect.vip_overlap_s_max is not None:
            for host in self.members():
                host.watch_address(str(self.scenario.followers.vip))
        for listener in (self.telling, self.alerting):
            if listener is not None:
                listener.start()
        self.client.start()
        for group in self.other_groups:
            group.client.start()
            for member in group.members if group.given.vips else ():
                member.watch_address(group.given.vips[str(member.host.site)])
        self._wait(lambda: all(len(each.ledger()) >= FIRST_ROWS for each in self.clients), PATIENCE_S, "the first rows are acknowledged")

    @property
    def clients(self) -> list[Client]:
        return [self.client, *(group.client for group in self.other_groups)]

    def make_hosts(self) -> None:
        """Create and boot the hosts, without starting any service on them."""
        names = list(self.scenario.hosts)
        addresses = {name: f"192.0.2.{FIRST_NUMBER + place}" for place, name in enumerate(names)}
        binary = needs.find("Consul")
        assert binary is not None
        self.network.add_sites({link.between: link.round_trip for link in self.scenario.links})
        for place, name in enumerate(names):
            self._make_folder(self.folder / name)
            host = self.network.add(name, FIRST_NUMBER + place, self.scenario.hosts[name].site)
            data = self.folder / name / "consul"
            cluster = tuple(addresses[each] for each in self.scenario.consul_cluster_of(name))
            plan = ServerPlan(
                name, data, binary, host.address, cluster, len(cluster), cleans_up=False, quick_gossip=not self.scenario.sites
            )
            if self.scenario.followers.consul_service is not None:
                plan = replace(plan, dns_port=CONSUL_DNS_PORT)
            file = self.folder / name / "quorate.yaml"
            self.hosts[name] = LabHost(host, self.folder / name, plan, file, self.engine, self.scenario.hosts[name].witness)
            if self.scenario.steps_clocks:
                self.hosts[name].clock = Clock(self.folder / name / "clock")
            if self.scenario.has_hogs:
                self.hosts[name].misery.enclose()
        eye = self.network.add("observer", OBSERVER_NUMBER)
        self.observer = Observer(eye, self.folder / "observer", addresses, self.engine.named_by is LeaderIsNamedBy.SENTINEL)
        vip = str(self.scenario.followers.vip).split("/")[0] if self.scenario.through == "vip" else None
        plan = self.engine.plan(self.folder / CLIENT, self.members(), vip, self.scenario.workload.every)
        plan = replace(plan, wait_for=self.scenario.workload.wait_for)
        self.client = Client(self.network.add(CLIENT, CLIENT_NUMBER), plan, self.engine.client)
        for name, given in self.scenario.other_groups.items():
            folder = self.folder / f"{CLIENT}.{name}"
            self.other_groups.append(RunningGroup(name, given, self.members(), self.client.host, folder, self.scenario.workload.every))
        if self.scenario.expect.told_off_s_max is not None:
            urls = {name: f"http://{address}:{API_PORT}" for name, address in addresses.items()}
            self.telling = Telling(self.observer, urls, self.folder / "secrets" / "operator", GROUP)
        if self.scenario.expect.critical_alerts is not None:
            targets = [f"{address}:{API_PORT}" for address in addresses.values()]
            self.alerting = Alerting(eye, self.folder / "prometheus", self.observer, targets)
        members = {name: addresses[name] for name in self.scenario.members}
        self.endpoints = Signposts(self.scenario.followers, self.folder / "signposts", self.client.host, eye, members, addresses)

    def _make_folder(self, folder: Path) -> None:
        """Create a host's directory with its small file systems. They must be mounted before the host boots, or it would not see them."""
        folder.mkdir(mode=0o755)
        for disk in self.scenario.small_disks:
            disks.mount_small(place_of(folder, disk), *SMALL[disk])

    def _write_configuration(self) -> None:
        secrets = write_secrets(self.folder)
        addresses = {name: host.address for name, host in self.hosts.items()}
        keys = self.engine.keys(self.members(), secrets)
        other_keys = {group.name: group.engine.keys(group.members, secrets) for group in self.other_groups}
        channels = self._start_pager() if self.scenario.expect.notified_after_s_max is not None else {}
        for name, host in self.hosts.items():
            places = {"state": host.state_dir, "secrets": secrets}
            tree = configuration(self.scenario, addresses, name, places, keys, self.endpoints.dns, other_keys=other_keys) | channels
            host.config_file.write_text(yaml.safe_dump(tree, sort_keys=False), encoding="utf-8")
        self._check_configuration(next(iter(self.hosts.values())).config_file)

    def _start_pager(self) -> Tree:
        """Start the webhook receiver, and return the part of quorate.yaml that sends notifications to it."""
        host = self.client.host
        command = [sys.executable, "-m", "tests.lab.pager", host.address, str(self.folder / NOTIFICATIONS)]
        host.keep("pager", command, self.folder / "pager.log", {"PYTHONPATH": str(ROOT)})
        return {"notifications": {"pager": {"webhook": {"url": f"http://{host.address}:{pager.PORT}/"}}}}

    def notifications(self) -> list[pager.Notification]:
        return pager.received(self.folder / NOTIFICATIONS)

    @staticmethod
    def _check_configuration(file: Path) -> None:
        """Raise BadScenario with quorate's own messages if the configuration is invalid, since that is a mistake in the scenario file."""
        try:
            load(file, {})
        except ConfigurationError as error:
            raise BadScenario(tuple(f"group: {line.removeprefix(f'{file}:')}" for line in str(error).splitlines())) from None

    def _make_consul_leader(self, name: str) -> None:
        def is_led() -> bool:
            if self.observer.consul_leader == name:
                return True
            if self.observer.consul_leader is not None:
                url = f"http://{self.hosts[self.observer.consul_leader].address}:{CONSUL_PORT}/v1/operator/raft"
                with suppress(ValueError, KeyError, StopIteration):
                    servers = json.loads(self.observer.ask(f"{url}/configuration")[1])["Servers"]
                    identity = next(server["ID"] for server in servers if server["Node"] == name)
                    self.observer.ask(f"{url}/transfer-leader?id={identity}", "POST", timeout_s=5.0)
            return False

        self._wait(is_led, PATIENCE_S, f"{name} leads Consul", pause_s=0.3)

    def is_whole(self) -> bool:
        """Return whether the lease is held, all other members stream from one primary and, in sync mode, the sync set is not empty."""
        holder = self.observer.holder
        if holder is None or holder.state != "held" or not self.all_streaming():
            return False
        waits_for_somebody = self.scenario.group.get("durability") == "sync" and len(self.scenario.members) > 1
        return bool(self.observer.sync_set) or not waits_for_somebody

    def is_whole_again(self, since_ns: int) -> bool:
        """Return whether the group is healthy and has acknowledged a write that was sent after `since_ns`."""
        return self.is_whole() and self.takes_writes(since_ns)

    def is_taken_over(self, leader: str) -> bool:
        """Return whether a node other than `leader` holds the lease and accepts writes."""
        holder = self.observer.holder
        return holder is not None and holder.state == "held" and holder.name != leader and self.takes_writes(holder.at_ns)

    def has_alerted(self) -> bool:
        """Return whether all expected critical alerts have fired."""
        return self.alerting is not None and self.alerting.fired.keys() >= {*(self.scenario.expect.critical_alerts or ())}

    def takes_writes(self, since_ns: int) -> bool:
        """Return whether a write that was sent after `since_ns` has been acknowledged."""
        return any(row.sent_ns > since_ns for row in self.client.ledger())

    def _wait(self, condition: Callable[[], object], within_s: float, what: str, pause_s: float = POLL_S) -> None:
        deadline_s = time.monotonic() + within_s
        while not condition():
            if time.monotonic() > deadline_s:
                raise LabFailed(f"not within {within_s:g} s: {what}\n{self.last_words()}")
            time.sleep(pause_s)

    # ------------------------------------------------------------------ operator commands and scripts

    def environment_of(self, host: LabHost) -> dict[str, str]:
        """Return the environment in which an operator runs `quorate` on this host."""
        return {
            "PYTHONPATH": str(ROOT),
            "QUORATE_CONFIG": str(host.config_file),
            "QUORATE_NODE": host.name,
            "QUORATE_TOKEN_FILE": str(self.folder / "secrets" / "operator"),
            "COLUMNS": "200",
        }

    def run_script(self, host: LabHost, script: str) -> None:
        """Run a bash script as root on this host, and add its output to the timeline. A failure is recorded in `script_failures`."""
        settings = {**self.environment_of(host), "LAB": str(self.folder)}
        for member in (*host.other_groups, host):
            settings |= member.engine.environment(member)
        settings["SCRIPT_S"] = f"{self.patience_s(SCRIPT_S):.0f}"
        settings["PATH"] = os.pathsep.join((str(Path(sys.executable).parent), settings.pop("BIN", ""), os.environ["PATH"]))
        words = [f"{key}={value}" for key, value in settings.items()]
        try:
            command = ["env", *words, "bash", "-euo", "pipefail", "-c", f"source {shlex.quote(str(FUNCTIONS))}\n{script}"]
            done = host.host.run(command, self.patience_s(SCRIPT_S))
            said = (done.stdout + done.stderr).strip()
            code = done.returncode
        except subprocess.TimeoutExpired:
            said = f"not done within {self.patience_s(SCRIPT_S):g} s"
            code = 1
        shown = " ".join(script.split())
        self.note(f"{host.name}$ {shown[:SHOWN_CHARACTERS]}: exit {code}{': ' if said else ''}{said}")
        if code:
            self.progress(f"the script failed on {host.name}: {said[-SAID_CHARACTERS:]}")
            self.complaints.append(f"{host.name}: `{shown}` failed: {said[-SAID_CHARACTERS:]}")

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
        found = self.engine.leaders(self.members())
        return found[0] if len(found) == 1 else None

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
        names = members_in(primary.config_file.read_text(encoding="utf-8"))
        return self.engine.is_complete(primary, [host for host in self.members() if host.name in names])

    def select(self, selector: Selector | None) -> list[str]:
        """Return the names of the hosts that the selector matches now, in order and without duplicates. They may include the client."""
        found: dict[str, None] = {}
        for word in names_of(selector):
            found |= dict.fromkeys(self._named(word))
        return list(found)

    def _named(self, word: str) -> Iterable[str]:
        if word == Role.LEADER:
            return (self.leader(),)
        if word == Role.STANDBY:
            return [host.name for host in self.members() if host.is_up and host.name != self.leader()]
        if word == Role.WITNESS:
            return self.scenario.witnesses
        if word == Role.CONSUL_LEADER:
            if self.observer.consul_leader is None:
                raise LabFailed("Consul has no leader")
            return (self.observer.consul_leader,)
        if word == Role.ALL:
            return (*self.hosts, CLIENT)
        return (word,)

    # ------------------------------------------------------------------ reporting

    def progress(self, sentence: str) -> None:
        """Print a progress message with the elapsed time."""
        self.say(f"{time.monotonic() - self._began_s:6.1f} s  {sentence}")

    def note(self, what: str) -> None:
        """Add an entry to the timeline."""
        self.said.append(Said(now_ns(), what))

    def _heard(self, host: str, message: dict[str, Any]) -> None:
        if message.get("ended") or message.get("started"):
            what = "ended" if "ended" in message else "started"
            unit = message[what]
            self.said.append(Said(int(message["at_ns"]), f"{host}: {unit} {what}"))

    def last_words(self) -> str:
        """Return the state of the lease and the last lines of all logs."""
        holder = self.observer.holder
        lease = "no lease yet" if holder is None else f"lease: epoch {holder.epoch}, {holder.state} by {holder.name}"
        return "\n".join([lease, *(host.last_words(15) for host in self.hosts.values())])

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
            "prometheus/*",
            "*/local/samples",
            "*/state/*/records/*",
        ):
            for file in self.folder.glob(pattern):
                place = target / file.relative_to(self.folder)
                place.parent.mkdir(parents=True, exist_ok=True)
                shutil.copyfile(file, place)

    def close(self) -> None:
        """Stop all processes and remove all files."""
        with suppress(AttributeError):  # the lab may have failed before they were created
            for client in self.clients:
                client.close()
            self.observer.close()
        self.network.close(before_removal=self._unmount)
        cgroups.remove(os.getpid())

    def _unmount(self) -> None:
        for host in self.hosts.values():
            for disk in self.scenario.small_disks:
                disks.unmount(place_of(host.folder, disk))
        if self._in_memory:
            disks.unmount(self.folder)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.close()


def without(timeline: Iterable[Said], at_ns: int) -> list[Said]:
    """Return the timeline entries from `at_ns` on, sorted by time."""
    return sorted((replace(said) for said in timeline if said.at_ns >= at_ns), key=lambda said: said.at_ns)
