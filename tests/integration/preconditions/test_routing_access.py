"""Tests of the precondition `routing_access` against real name servers and proxies, and of how many requests it sends."""

import asyncio
import json
import sys
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from actions.base import ActionError, ActionTimeout
from actions.dns.cloudflare import Cloudflare
from actions.endpoint import LeaderEndpoint
from agent.configuration.loader import parse
from agent.decision.view import EndpointView
from agent.preconditions import testing
from agent.preconditions.definition import Context
from agent.preconditions.definitions import routing
from agent.preconditions.definitions.routing import routing_access
from tests.plugins.left_out import require_part
from tests.servers.cloudflare import ZONE_ID, cloudflare
from tests.servers.haproxy import BACKEND, HAProxyServer
from tests.servers.hetzner import READ_ONLY_TOKEN, TOKEN, Hetzner
from tests.servers.name_servers import ZONE, BindServer, answers, write_key
from tests.servers.pgbouncer import DATABASE, PASSWORDS, PgBouncerServer
from tests.unit.agent.node_harness import ShiftedClock
from tests.unit.agent.reporting.samples import leading_view

pytestmark = pytest.mark.slow

OLD_SECRET = "b2xkIGJ1dCB3ZWxsIGZvcm1lZA=="


class Member:
    """The test on pg2, in a group that Sentinel fails over, with a clock that moves only when it is told to."""

    def __init__(self, *routes: Mapping[str, object], members: int = 1) -> None:
        nodes = {f"pg{number}": {"address": f"192.0.2.1{number}", "api": f"192.0.2.1{number}:8480"} for number in range(2, 2 + members)}
        group = {
            "engine": "sentinel",
            "members": {name: {} for name in nodes},
            "sentinel": {"sentinels": ["127.0.0.1:1"]},
            "follows_leader": routes,
        }
        tree = {"coordination": {"consul": {}}, "nodes": nodes, "groups": {"main": group}}
        self.clock = ShiftedClock()
        context = Context(parse(json.dumps(tree), "quorate.yaml", {}), "pg2", self.clock, "main")
        assert routing_access.applies(context)
        self.tester = testing.Tester(routing_access, context)

    async def states(self) -> list[str]:
        """Run the test when it is next due, and return the state of each route."""
        self.clock.shift_s += routing.INTERVAL_S
        await self.tester.run(counts_at_once=True)
        return [result.state for result in self.tester.results]

    async def run_for(self, duration_s: float) -> None:
        """Repeat the test as an agent does."""
        until_s = self.clock.shift_s + duration_s
        while self.clock.shift_s < until_s:
            await self.tester.run()
            self.clock.shift_s += routing_access.confirm_s / 2 if self.tester.is_confirming else routing_access.every_s


@pytest.fixture(autouse=True)
def patience(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(routing, "TIMEOUT_S", 60.0)
    monkeypatch.setattr(testing, "TIMEOUT_S", 120.0)
    monkeypatch.setenv("CLOUDFLARE_API_TOKEN", "hunter2")


def at_cloudflare(url: str, name: str = "db") -> dict[str, object]:
    return {"dns": {"provider": "cloudflare", "name": name, "zone": ZONE, "zone_id": ZONE_ID, "url": url}}


async def test_outdated_key_and_a_name_outside_its_policy_are_named(tmp_path: Path) -> None:
    with BindServer(require_part("BIND")) as bind:
        bind.start()
        key = write_key(tmp_path, "quorate", OLD_SECRET)
        dns = {"provider": "rfc2136", "zone": ZONE, "server": f"127.0.0.1:{bind.port}", "tsig_file": str(key)}
        member = Member({"dns": {**dns, "name": "db"}})
        soa = answers(bind.address, bind.port, ZONE, "SOA")
        assert await member.states() == ["failed"]
        (result,) = member.tester.results
        assert (result.subject, result.member, result.defeats_failover) == (f"dns db.{ZONE} (rfc2136)", "pg2", True)
        key.write_text(bind.key_file.read_text())
        assert await member.states() == ["passed"]
        assert await Member({"dns": {**dns, "name": "forbidden"}}).states() == ["failed"]
        assert answers(bind.address, bind.port, ZONE, "SOA") == soa


async def test_haproxy_must_grant_admin_and_have_the_members_server() -> None:
    with HAProxyServer(require_part("HAProxy"), {"pg1": 1, "second": 2}) as haproxy:
        haproxy.start()
        options = {"sockets": [haproxy.socket], "backend": BACKEND, "servers": {"pg2": "second"}, "timeout": "30s"}
        for change in ({"sockets": [str(haproxy.directory / "reader.sock")]}, {"servers": {}}, {"backend": "other"}):
            assert await Member({"haproxy": options | change}).states() == ["failed"]
        assert await Member({"haproxy": options}).states() == ["passed"]


@pytest.mark.extended
async def test_pgbouncer_must_accept_the_password_of_an_admin(tmp_path: Path) -> None:
    with PgBouncerServer(require_part("PgBouncer"), {"pg2": 1}) as pgbouncer:
        pgbouncer.start()
        password = tmp_path / "password"
        password.write_text(PASSWORDS["postgres"])
        options = {"consoles": [pgbouncer.address], "databases": [DATABASE], "prepared": pgbouncer.prepared, "timeout": "30s"}
        options["password_file"] = str(password)
        assert await Member({"pgbouncer": options | {"user": "postgres"}}).states() == ["failed"]
        member = Member({"pgbouncer": options})
        assert await member.states() == ["failed"]
        password.write_text(PASSWORDS["quorate"])
        assert await member.states() == ["passed"]


def test_proxy_file_needs_its_directory_and_no_foreign_content(program_dir: Path) -> None:
    directory = program_dir / "proxy"
    nginx = {
        "upstream": "db",
        "path": f"{directory}/db.conf",
        "listen": ["127.0.0.1:1", "127.0.0.1:2"],
        "reload": [f"{program_dir}/reload"],
    }
    traefik = {"service": "db", "path": f"{directory}/db.yaml"}
    member = Member({"nginx": nginx | {"timeout": "30s"}}, {"traefik_file": traefik | {"timeout": "30s"}})
    with asyncio.Runner() as runner:
        assert runner.run(member.states()) == ["failed", "failed"]
        directory.mkdir()
        assert runner.run(member.states()) == ["failed", "passed"]
        assert list(directory.iterdir()) == []
        (program_dir / "reload").touch(0o755)
        (directory / "db.yaml").write_text("http: {}\n")
        assert runner.run(member.states()) == ["passed", "failed"]


async def test_missing_client_library_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "actions.dns.rfc2136_servers", None)
    assert await Member({"dns": {"provider": "rfc2136", "name": "db", "zone": ZONE, "server": "127.0.0.1:1"}}).states() == ["failed"]


async def test_rate_limit_and_a_type_without_a_test_are_unknown(monkeypatch: pytest.MonkeyPatch) -> None:
    async with cloudflare("hunter2") as server:
        member = Member(at_cloudflare(server.url))
        server.busy = 1
        assert await member.states() == ["unknown"]
        assert await member.states() == ["passed"]
        monkeypatch.setattr(Cloudflare, "verify_access", LeaderEndpoint.verify_access)
        assert await member.states() == ["unknown"]


@pytest.mark.parametrize(("token", "state"), [("hunter2", "passed"), ("rotated", "failed")])
async def test_member_sends_a_provider_at_most_100_requests_an_hour(token: str, state: str) -> None:
    async with cloudflare(token) as server:
        member = Member(*(at_cloudflare(server.url, name) for name in ("db", "app", "rw")))
        await member.run_for(3600)
        assert [result.state for result in member.tester.results] == [state] * 3
        assert 80 <= len(server.requests) <= 100


@pytest.mark.parametrize(("members", "token", "state"), [(3, TOKEN, "passed"), (7, TOKEN, "passed"), (3, READ_ONLY_TOKEN, "failed")])
async def test_group_sends_a_cloud_at_most_300_requests_an_hour(
    members: int, token: str, state: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HCLOUD_TOKEN", token)
    monkeypatch.setattr("actions.clouds.hetzner_client.TIMEOUTS_S", (60.0, 60.0))
    api = Hetzner(["203.0.113.10", "2001:db8::/64"], range(10))
    async with api.serving():
        cloud = {"provider": "hetzner", "servers": {f"pg{number}": number for number in range(2, 9)}, "url": api.url}
        commands = {"address": "203.0.113.11/32", "mode": "exec", "up": ["/bin/false"], "check": ["/bin/false"]}
        member = Member({"vip": {"address": ["203.0.113.10/32", "2001:db8::64/64"], "cloud": cloud}}, {"vip": commands}, members=members)
        await member.run_for(3600)
    assert [result.state for result in member.tester.results] == [state, state, "unknown"], "the commands of a VIP have no dry run"
    assert 120 <= len(api.requests) * members <= 300


async def test_single_failure_is_not_confirmed_by_its_own_result() -> None:
    async with cloudflare("rotated") as server:
        member = Member(at_cloudflare(server.url))
        await member.run_for(1)
        server.token = "hunter2"
        await member.run_for(routing.CONFIRM_S + 1)
        assert [result.state for result in member.tester.results] == ["passed"]


async def test_switchover_repeats_the_request_and_is_refused_although_the_leader_shares_the_failure(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    route = EndpointView(f"dns db.{ZONE} (cloudflare)", 1, here=True)
    leader = SimpleNamespace(endpoints=(route,), is_shutting_down=False, incarnation="1")
    monkeypatch.setattr(Context, "view", replace(leading_view(), members={"pg1": leader}))
    async with cloudflare("hunter2") as server:
        member = Member(at_cloudflare(server.url))
        assert await member.states() == ["passed"]
        server.token = "rotated"
        leader.is_shutting_down = True
        await member.tester.run(counts_at_once=True)
        assert [(result.severity, result.member) for result in member.tester.results] == [("critical", "pg2")]
        leader.endpoints = (replace(route, here=None, sentence="denied"),)
        await member.tester.run()
        assert [(result.state, result.severity, result.member) for result in member.tester.results] == [("failed", "critical", "pg2")]


@pytest.mark.parametrize(("slow_replies", "expected"), [(1, "passed"), (2, "failed")])
@pytest.mark.parametrize("error", [ActionTimeout("no response"), TimeoutError(), ActionError("1 of 2 servers did not respond")])
async def test_one_slow_response_refuses_no_planned_change(slow_replies, error, expected, monkeypatch):
    leader = SimpleNamespace(endpoints=(), is_shutting_down=True, incarnation="1")
    monkeypatch.setattr(Context, "view", replace(leading_view(), members={"pg1": leader}))
    errors = [error] * slow_replies

    async def verify_access(*_):
        if errors:
            raise errors.pop()

    monkeypatch.setattr(Cloudflare, "verify_access", verify_access)
    assert await Member(at_cloudflare("http://127.0.0.1:1")).states() == [expected]


async def test_route_that_the_leader_cannot_read_must_be_readable_for_its_successor(monkeypatch):
    route = EndpointView(f"dns db.{ZONE} (cloudflare)", 1, here=None, sentence="timed out")
    leader = SimpleNamespace(endpoints=(route,), is_shutting_down=False)
    monkeypatch.setattr(Context, "view", replace(leading_view(), members={"pg1": leader}))

    async def time_out(*_):
        raise ActionTimeout("no response")

    async with cloudflare("hunter2") as server:
        member = Member(at_cloudflare(server.url))
        assert await member.states() == ["passed"], "a switchover cures a fault of the leader alone"
        monkeypatch.setattr(Cloudflare, "read_state", time_out)
        assert await member.states() == ["failed"]
