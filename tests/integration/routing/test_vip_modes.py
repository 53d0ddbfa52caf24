"""Tests on two hosts with real agents that a VIP of each mode is on the leader and nowhere else.

keepalived runs with the configuration from docs/vip.md, except for its addresses, its interface and a shorter advertisement interval.
"""

import json
import re
import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import yaml

from tests.features import require_hosts
from tests.install.parts import program_directory
from tests.lab.network import ROOT, Network
from tests.lab.servers.consul.consul import ServerPlan
from tests.plugins.left_out import require_part
from tests.polling import eventually
from tests.unit.actions.netns import VIP_SCRIPT

pytestmark = [pytest.mark.slow, pytest.mark.extended]

NETLINK_VIPS = ("192.0.2.100", "2001:db8::64")
KEEPALIVED_VIP = "192.0.2.101"
EXEC_VIP = "192.0.2.102"
ALL_VIPS = {*NETLINK_VIPS, KEEPALIVED_VIP, EXEC_VIP}
ROUTED_NETWORK = "198.51.100.0/24"
GATEWAY = "192.0.2.50"


class Lab:
    """The hosts h1 and h2, each with an agent and keepalived, and a third host with Consul."""

    def __init__(self, network: Network) -> None:
        self.network = network
        self.store = network.add("store", 20)
        self.hosts = {f"h{n}": network.add(f"h{n}", 10 + n) for n in (1, 2)}
        output = self.hosts["h1"].run(["ip", "-o", "-4", "addr", "show", "to", "192.0.2.11"]).stdout
        self.interface = output.split()[1]
        self.move_script = program_directory() / "move"
        self.move_script.write_text(VIP_SCRIPT)
        self.move_script.chmod(0o755)

    def write_configuration(self) -> None:
        run = {verb: [str(self.move_script), verb] for verb in ("up", "down", "check")}
        vips = [
            {
                "address": [f"{NETLINK_VIPS[0]}/24", f"{NETLINK_VIPS[1]}/64"],
                "label": "db",
                "routes": [{"to": ROUTED_NETWORK, "via": GATEWAY}],
            },
            {"mode": "keepalived", "address": f"{KEEPALIVED_VIP}/24", "track_file": "/run/quorate/pg-main.vip"},
            {"mode": "exec", "address": f"{EXEC_VIP}/24", "interface": self.interface, **run},
        ]
        group = {
            "engine": "service",
            "members": {"h1": {"priority": 100}, "h2": {"priority": 90}},
            "lease": {"ttl": "3s", "renew": "500ms", "failsafe": False},
            "follows_leader": [{"vip": vip} for vip in vips],
            "service": {"runs": "everywhere"},
        }
        tree = {
            "state_dir": str(self.network.directory / "state"),
            "coordination": {"consul": {"url": f"http://{self.store.address}:8500"}},
            "nodes": {name: {"address": host.address, "api": f"{host.address}:8480"} for name, host in self.hosts.items()},
            "groups": {"pg-main": group},
        }
        (self.network.directory / "quorate.yaml").write_text(yaml.safe_dump(tree))

    def start_consul(self, binary: Path) -> None:
        plan = ServerPlan("store", self.network.directory / "consul", binary, self.store.address)
        plan.directory.mkdir()
        file = plan.directory / "consul.json"
        file.write_text(json.dumps(plan.configuration()))
        self.store.start_unit("consul", [str(binary), "agent", f"-config-file={file}"], plan.directory / "log")

    def agent_command(self, name: str, *args: str) -> list[str]:
        return [sys.executable, "-m", "agent", *args, "--config", str(self.network.directory / "quorate.yaml"), "--node", name]

    def start(self, name: str, keepalived: Path) -> None:
        host = self.hosts[name]
        directory = self.network.directory
        host.run(["mount", "-t", "tmpfs", "none", "/run"])
        host.run(["mkdir", "/run/quorate"])
        text = (ROOT / "docs" / "vip.md").read_text()
        example = re.search(r"```\n(# /etc/keepalived/keepalived\.conf.*?)```", text, re.DOTALL)
        assert example is not None
        replacements = {
            "192.0.2.11:8480": f"{host.address}:8480",
            "192.0.2.100/24": f"{KEEPALIVED_VIP}/24",
            "eth0": self.interface,
            "advert_int 1": "advert_int 0.1",
        }
        configuration = example[1].replace("global_defs {", "global_defs {\n  vrrp_version 3")
        for old, new in replacements.items():
            assert old in configuration or host.address in old
            configuration = configuration.replace(old, new)
        (directory / f"{name}.keepalived").write_text(configuration)
        command = [str(keepalived), "--dont-fork", "--log-console", "--vrrp", "--use-file", str(directory / f"{name}.keepalived")]
        host.start_unit("keepalived", command, directory / f"{name}.keepalived.log", restart=False)
        host.start_unit("agent", self.agent_command(name, "agent"), directory / f"{name}.log", {"PYTHONPATH": str(ROOT)}, restart=False)

    def held_by(self, name: str) -> set[str]:
        output = self.hosts[name].run(["ip", "-o", "addr", "show"]).stdout
        return {address for address in ALL_VIPS if f" {address}/" in output}

    def other(self, name: str) -> str:
        return next(candidate for candidate in self.hosts if candidate != name)

    def leader(self) -> str | None:
        """Return the host that has all VIPs and routes while the other has none, or None."""
        return next((name for name in self.hosts if self.all_are_on(name)), None)

    def all_are_on(self, name: str) -> bool:
        other = self.other(name)
        return self.held_by(name) == ALL_VIPS and not self.held_by(other) and self.has_route(name) and not self.has_route(other)

    def has_route(self, name: str) -> bool:
        return f"{ROUTED_NETWORK} via {GATEWAY}" in self.hosts[name].run(["ip", "route"]).stdout


@contextmanager
def running_lab() -> Iterator[Lab]:
    """Run all hosts and their daemons. If the test fails, print their logs."""
    require_hosts()
    keepalived = require_part("keepalived")
    consul = require_part("Consul")
    with Network() as network:
        lab = Lab(network)
        lab.write_configuration()
        lab.start_consul(consul)
        for name in lab.hosts:
            lab.start(name, keepalived)
        try:
            yield lab
        except BaseException:
            sys.stderr.write("".join(f"{log.name}:\n{log.read_text()[-6000:]}\n" for log in sorted(network.directory.glob("*.log"))))
            raise


def test_every_vip_is_on_the_leader_and_nowhere_else() -> None:
    with running_lab() as lab:
        leader = eventually(lab.leader, 90, "all VIPs and routes are on one host")
        leader_host = lab.hosts[leader]
        other_host = lab.hosts[lab.other(leader)]
        assert "db" in leader_host.run(["ip", "-4", "addr", "show", "to", NETLINK_VIPS[0]]).stdout.split()
        for address in (NETLINK_VIPS[0], EXEC_VIP):
            leader_host.run(["ip", "addr", "del", f"{address}/24", "dev", lab.interface])
            other_host.run(["ip", "addr", "add", f"{address}/24", "dev", lab.interface])
        leader_host.run(["ip", "route", "del", ROUTED_NETWORK])
        log = lab.network.directory / f"{leader}.log"
        leader = eventually(lab.leader, 60, "manual changes are corrected")
        assert f"floating_ip {EXEC_VIP} (exec): changed externally" in log.read_text(), "the loss is logged"
        lab.hosts[leader].stop_unit("agent", signal.SIGKILL)
        new_leader = lab.other(leader)
        eventually(lambda: lab.all_are_on(new_leader), 60, "all VIPs move, keepalived's through its second condition")
