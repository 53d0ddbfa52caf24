"""Tests on two hosts with real agents that a VIP of each mode is on the leader and nowhere else.

keepalived runs with the configuration from docs/routing.md, except for its addresses, its interface and a shorter advertisement interval.
"""

from __future__ import annotations

import json
import re
import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import yaml

from tests.lab.network import ROOT, Network, why_impossible
from tests.lab.servers.consul.consul import ServerPlan
from tests.plugins.left_out import left_out, require_part
from tests.polling import eventually
from tests.unit.actions.netns import MOVE

pytestmark = pytest.mark.slow

HELD = ("192.0.2.100", "2001:db8::64")
KEPT = "192.0.2.101"
OWN = "192.0.2.102"
OURS = {*HELD, KEPT, OWN}
BEHIND = "198.51.100.0/24"
GATEWAY = "192.0.2.50"


class Site:
    """The hosts h1 and h2, each with an agent and keepalived, and a third host with Consul."""

    def __init__(self, network: Network) -> None:
        self.network = network
        self.store = network.add("store", 20)
        self.hosts = {f"h{n}": network.add(f"h{n}", 10 + n) for n in (1, 2)}
        shown = self.hosts["h1"].run(["ip", "-o", "-4", "addr", "show", "to", "192.0.2.11"]).stdout
        self.interface = shown.split()[1]
        self.move = network.folder / "move"
        self.move.write_text(MOVE)
        self.move.chmod(0o755)

    def write_configuration(self) -> None:
        run = {verb: [str(self.move), verb] for verb in ("up", "down", "check")}
        vips = [
            {"address": [f"{HELD[0]}/24", f"{HELD[1]}/64"], "label": "db", "routes": [{"to": BEHIND, "via": GATEWAY}]},
            {"mode": "keepalived", "address": f"{KEPT}/24", "track_file": "/run/quorate/pg-main.vip"},
            {"mode": "exec", "address": f"{OWN}/24", "interface": self.interface, **run},
        ]
        group = {
            "engine": "service",
            "members": {"h1": {"priority": 100}, "h2": {"priority": 90}},
            "lease": {"ttl": "3s", "renew": "500ms", "failsafe": False},
            "follows_leader": [{"vip": vip} for vip in vips],
            "service": {"runs": "everywhere"},
        }
        whole = {
            "state_dir": str(self.network.folder / "state"),
            "coordination": {"consul": {"url": f"http://{self.store.address}:8500"}},
            "nodes": {name: {"address": host.address, "api": f"{host.address}:8480"} for name, host in self.hosts.items()},
            "groups": {"pg-main": group},
        }
        (self.network.folder / "quorate.yaml").write_text(yaml.safe_dump(whole))

    def start_consul(self, binary: Path) -> None:
        plan = ServerPlan("store", self.network.folder / "consul", binary, self.store.address)
        plan.folder.mkdir()
        file = plan.folder / "consul.json"
        file.write_text(json.dumps(plan.configuration()))
        self.store.keep("consul", [str(binary), "agent", f"-config-file={file}"], plan.folder / "log")

    def agent(self, name: str, *words: str) -> list[str]:
        return [sys.executable, "-m", "agent", *words, "--config", str(self.network.folder / "quorate.yaml"), "--node", name]

    def start(self, name: str, keepalived: Path) -> None:
        host = self.hosts[name]
        folder = self.network.folder
        host.run(["mount", "-t", "tmpfs", "none", "/run"])
        host.run(["mkdir", "/run/quorate"])
        text = (ROOT / "docs" / "routing.md").read_text(encoding="utf-8")
        shown = re.search(r"```\n(# /etc/keepalived/keepalived\.conf.*?)```", text, re.DOTALL)
        assert shown is not None
        own = {
            "192.0.2.11:8480": f"{host.address}:8480",
            "192.0.2.100/24": f"{KEPT}/24",
            "eth0": self.interface,
            "advert_int 1": "advert_int 0.1",
        }
        configuration = shown[1].replace("global_defs {", "global_defs {\n  vrrp_version 3")
        for word, instead in own.items():
            assert word in configuration or host.address in word
            configuration = configuration.replace(word, instead)
        (folder / f"{name}.keepalived").write_text(configuration)
        command = [str(keepalived), "--dont-fork", "--log-console", "--vrrp", "--use-file", str(folder / f"{name}.keepalived")]
        host.keep("keepalived", command, folder / f"{name}.keepalived.log", restart=False)
        host.keep("agent", self.agent(name, "agent"), folder / f"{name}.log", {"PYTHONPATH": str(ROOT)}, restart=False)

    def held_by(self, name: str) -> set[str]:
        shown = self.hosts[name].run(["ip", "-o", "addr", "show"]).stdout
        return {address for address in OURS if f" {address}/" in shown}

    def other(self, name: str) -> str:
        return next(each for each in self.hosts if each != name)

    def leader(self) -> str | None:
        """Return the host that has all VIPs and routes while the other has none, or None."""
        return next((name for name in self.hosts if self.all_are_on(name)), None)

    def all_are_on(self, name: str) -> bool:
        other = self.other(name)
        return self.held_by(name) == OURS and not self.held_by(other) and self.has_route(name) and not self.has_route(other)

    def has_route(self, name: str) -> bool:
        return f"{BEHIND} via {GATEWAY}" in self.hosts[name].run(["ip", "route"]).stdout


@contextmanager
def running() -> Iterator[Site]:
    """Run all hosts and their daemons. If the test fails, print their logs."""
    missing = why_impossible()
    if missing is not None:
        left_out(f"{missing}: a VIP of each mode", "run the tests as root with iproute2 and nftables")
    keepalived = require_part("keepalived")
    consul = require_part("Consul")
    with Network() as network:
        made = Site(network)
        made.write_configuration()
        made.start_consul(consul)
        for name in made.hosts:
            made.start(name, keepalived)
        try:
            yield made
        except BaseException:
            sys.stderr.write("".join(f"{log.name}:\n{log.read_text()[-6000:]}\n" for log in sorted(network.folder.glob("*.log"))))
            raise


def test_every_vip_is_where_the_leader_is_and_nowhere_else() -> None:
    with running() as site:
        leader = eventually(site.leader, 90, "all VIPs and routes are on one host")
        here = site.hosts[leader]
        there = site.hosts[site.other(leader)]
        assert "db" in here.run(["ip", "-4", "addr", "show", "to", HELD[0]]).stdout.split()
        for address in (HELD[0], OWN):
            here.run(["ip", "addr", "del", f"{address}/24", "dev", site.interface])
            there.run(["ip", "addr", "add", f"{address}/24", "dev", site.interface])
        here.run(["ip", "route", "del", BEHIND])
        log = site.network.folder / f"{leader}.log"
        leader = eventually(site.leader, 60, "manual changes are corrected")
        assert f"vip {OWN}: present -> absent" in log.read_text(), "the loss is logged (keepalived may fix its VIP before a poll)"
        site.hosts[leader].hold("agent", signal.SIGKILL)
        heir = site.other(leader)
        eventually(lambda: site.all_are_on(heir), 60, "all VIPs move, keepalived's through its second condition")
