"""Tests that a host name that stops resolving raises a critical alert but causes no failover.

The agents use the C library's resolver in a private network namespace. Docker forwards the name of a dead container upstream, so the result
is NXDOMAIN, SERVFAIL or no response.
"""

import asyncio
import json
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import dns.message
import dns.rcode
import dns.rdatatype
import dns.rrset
import pytest

from agent.demo.client import fetch_status
from agent.demo.supervisor import Program, Supervisor
from tests.plugins.left_out import require_part
from tests.polling import eventually_async, holds_async
from tests.servers.alertmanager import Alertmanager
from tests.servers.network_namespace import own_loopback

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(400)]
FAILURES = ("NXDOMAIN", "SERVFAIL", "silent")
API = {"n1": "127.0.0.1:8481", "n2": "127.0.0.1:8482", "n3": "127.0.0.1:8483"}


class NameServer(asyncio.DatagramProtocol):
    """Resolves every name to loopback, until `failure` is set."""

    failure = ""

    def connection_made(self, transport) -> None:
        self.transport = transport

    def datagram_received(self, data: bytes, addr) -> None:
        response = dns.message.make_response(dns.message.from_wire(data), recursion_available=True)
        (question,) = response.question
        if self.failure == "silent":
            return
        if self.failure:
            response.set_rcode(dns.rcode.from_text(self.failure))
        elif question.rdtype == dns.rdatatype.A:
            response.answer.append(dns.rrset.from_text(question.name, 0, "IN", "A", "127.0.0.1"))
        self.transport.sendto(response.to_wire(), addr)


@asynccontextmanager
async def name_server() -> AsyncIterator[NameServer]:
    with own_loopback():
        transport, server = await asyncio.get_running_loop().create_datagram_endpoint(NameServer, ("127.0.0.11", 53))
        try:
            yield server
        finally:
            transport.close()


def configure(directory: Path, **sections: object) -> list[str]:
    """Write the configuration and return a `quorate` command line that uses it and the test's name server."""
    tree = {"state_dir": str(directory / "state"), "coordination": {"local": {"path": str(directory / "store.sqlite")}}, **sections}
    (directory / "quorate.yaml").write_text(json.dumps(tree))
    (directory / "resolv.conf").write_text("nameserver 127.0.0.11\n")
    script = 'mount --bind "$0/resolv.conf" /etc/resolv.conf && QUORATE_CONFIG="$0/quorate.yaml" exec "$@"'
    return ["unshare", "--mount", "sh", "-c", script, str(directory), sys.executable, "-m", "agent"]


@pytest.mark.parametrize("failure", FAILURES)
async def test_every_check_type_is_unhealthy_when_its_name_does_not_resolve(failure: str, tmp_path: Path) -> None:
    options = {
        "cloudspace": {"cloudspace": "east", "url": "https://gone:6443", "token": "a-token"},
        "consul": {"url": "http://gone:8500"},
        "docker": {"container": "shop", "host": "tcp://gone:2375"},
        "http": {"url": "http://gone/"},
        "postgres": {"dsn": "host=gone user=quorate"},
        "redis": {"url": "redis://gone"},
        "sentinel": {"host": "gone", "master": "cache"},
        "tcp": {"address": "gone:80"},
        "tls": {"address": "gone:443"},
        "traefik": {"url": "http://gone:8080"},
    }
    checks = {kind: {"type": kind, "timeout": "4s", **entry} for kind, entry in options.items()}
    quorate = configure(tmp_path, nodes={"n1": {"api": API["n1"]}}, checks=checks)
    async with name_server() as dns_server:
        dns_server.failure = failure
        process = await asyncio.create_subprocess_exec(*quorate, "check", "--output", "json", stdout=asyncio.subprocess.PIPE)
        output, _ = await process.communicate()
    expected = {kind: ("unhealthy", ["name_not_resolved"]) for kind in checks}
    if failure == "silent":
        expected["docker"] = ("unhealthy", ["timeout"])
    assert {entry["name"]: (entry["status"], entry["causes"]) for entry in json.loads(output)["checks"]} == expected


def failover_sections(alertmanager_url: str) -> dict[str, object]:
    """Return configuration sections for two groups that n1 leads, with all nodes addressed by host name.

    A failure of n1's check `web` fails over `by-health` directly, and switches over `by-alert` through a remediation.
    """
    group = {
        "engine": "service",
        "witnesses": ["n3"],
        "service": {"runs": "everywhere"},
        "lease": {"ttl": "10s"},
        "quorum": {"patience": "3s"},
    }
    remediation = {
        "matchers": ["alertname=Down"],
        "node": "n1",
        "confirm": {"web": 1},
        "steps": [{"switchover": "by-alert"}],
        "mode": "act",
    }
    return {
        "nodes": {node: {"address": node, "api": api.replace("127.0.0.1", node), "listen": api} for node, api in API.items()},
        "checks": {"web": {"type": "tcp", "address": "web:8000", "on": ["n1"], "every": "500ms", "timeout": "1s"}},
        "groups": {
            "by-health": {**group, "members": {"n1": {"health": ["web"]}, "n2": {"priority": 1}}},
            "by-alert": {**group, "members": {"n1": {}, "n2": {"priority": 1}}},
        },
        "alerts": {"alertmanagers": [alertmanager_url]},
        "remediations": {"move": remediation},
    }


async def leaders() -> set[tuple[str | None, int | None]]:
    status = await fetch_status(API["n2"])
    return set() if status is None else {(group.leader, group.epoch) for group in status.groups}


async def wait_for_leader(node: str, epoch: int) -> None:
    async def leads() -> bool:
        return await leaders() == {(node, epoch)}

    await eventually_async(leads, 120, f"{node} leads both groups in epoch {epoch}")


async def wait_for_level(level: str) -> None:
    async def has_level() -> bool:
        status = await fetch_status(API["n2"])
        return status is not None and [verdict.level for verdict in status.check_verdicts] == [level]

    await eventually_async(has_level, what=f"another node reports the check as {level}")


async def has_not_failed_over() -> bool:
    return await eventually_async(leaders) == {("n1", 1)}


async def test_unresolvable_name_alerts_but_only_a_dead_service_fails_over(tmp_path: Path) -> None:
    binary = require_part("Alertmanager")
    supervisor = Supervisor()
    async with name_server() as dns_server, await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", 8000) as web:
        with Alertmanager(binary) as alertmanager:
            alertmanager.start(f"http://{API['n2']}/api/v1/alerts")
            quorate = configure(tmp_path, **failover_sections(alertmanager.url))
            try:
                for node in API:
                    state = tmp_path / "state" / node
                    state.mkdir(parents=True, mode=0o700)
                    supervisor.start(Program(f"watchdog {node}", [*quorate, "watchdog", "--state-dir", str(state)], state / "watchdog.log"))
                    supervisor.start(Program(node, [*quorate, "agent", "--node", node], tmp_path / f"{node}.log"))
                await wait_for_leader("n1", 1)
                await wait_for_level("good")
                alertmanager.post_alert({"alertname": "Down"})
                for failure in FAILURES:
                    dns_server.failure = failure
                    await wait_for_level("bad")
                    await holds_async(has_not_failed_over, 8, f"no failover with {failure}")

                web.close()
                dns_server.failure = ""  # the check stays unhealthy, and only its cause changes
                await wait_for_leader("n2", 2)
            finally:
                await supervisor.close()
