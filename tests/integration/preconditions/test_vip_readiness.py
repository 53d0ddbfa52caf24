"""Tests of the preconditions of a VIP, against the kernel in a private network namespace."""

import asyncio
import json
import socket
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from actions.ownership import set_path_owner
from agent.configuration.loader import parse
from agent.preconditions import testing
from agent.preconditions.definition import DEFAULT_INTERVAL_S, Context, Precondition
from agent.preconditions.definitions.vip import vip_capabilities, vip_link, vip_listener, vip_track_file
from agent.toolkit.system import capabilities
from tests.polling import eventually_async
from tests.servers.redis_member import RedisMember
from tests.unit.actions.netns import ip, veth_pair
from tests.unit.agent.node_harness import ShiftedClock

pytestmark = [pytest.mark.slow, pytest.mark.smoke]

IPV4 = "vip 192.0.2.100"
IPV6 = "vip 2001:db8::64"
BOTH_FAMILIES = {"address": ["192.0.2.100/24", "2001:db8::64/64"]}
EXEC = {"mode": "exec", "up": ["/bin/true"], "down": ["/bin/true"], "check": ["/bin/true"]}
KEEPALIVED = {"mode": "keepalived", "track_file": "/run/quorate/main.vip"}


@pytest.fixture(autouse=True)
def network() -> Iterator[None]:
    with veth_pair():
        yield


def context_of(vip: Mapping[str, object], *routes: Mapping[str, object], **service: object) -> Context:
    group = {
        "engine": "service",
        "members": {"h1": {}},
        "service": {"runs": "everywhere", **({} if "container" in service else {"unit": "edge.service"}), **service},
        "follows_leader": [{"vip": {"address": "192.0.2.100/24", **vip}}, *routes],
    }
    tree = {"coordination": {"consul": {}}, "nodes": {"h1": {"address": "192.0.2.1"}}, "groups": {"main": group}}
    return Context(parse(json.dumps(tree), "quorate.yaml", {}), "h1", ShiftedClock(), "main")


async def states(precondition: Precondition, context: Context) -> dict[str, str]:
    """Run the test once, and return the state of each subject. A failure must make the member unfit."""
    assert precondition.applies(context)
    tester = testing.Tester(precondition, context)
    await tester.run(counts_at_once=True)
    assert all(result.member == "h1" and result.defeats_failover for result in tester.results if result.state == "failed")
    return {result.subject: result.state for result in tester.results}


@pytest.mark.parametrize(
    ("vip", "fault", "repair", "state"),
    [
        ({}, "link set far down", "link set far up", "failed"),
        ({}, "link set near down", "link set near up", "failed"),
        ({}, "addr del 192.0.2.1/24 dev near", "addr add 192.0.2.1/24 dev near", "failed"),
        ({"interface": "near"}, "link set far down", "link set far up", "failed"),
        (KEEPALIVED, "link set far down", "link set far up", "failed"),
        (KEEPALIVED, "addr del 192.0.2.1/24 dev near", "addr add 192.0.2.1/24 dev near", "unknown"),
        ({**EXEC, "interface": "near"}, "link set far down", "link set far up", "failed"),
        ({**EXEC, "interface": "near"}, "link set near down", "link set near up", "unknown"),
    ],
)
async def test_lost_link_is_named_until_it_is_repaired(vip: Mapping[str, object], fault: str, repair: str, state: str) -> None:
    context = context_of(vip)
    assert await states(vip_link, context) == {IPV4: "passed"}
    ip(*fault.split())
    if fault.startswith("addr"):  # only a complete test reads the addresses
        context.clock.shift_s += DEFAULT_INTERVAL_S

    async def is_named() -> bool:
        return await states(vip_link, context) == {IPV4: state}

    await eventually_async(is_named, what="the kernel reports the fault")
    ip(*repair.split())
    assert await states(vip_link, context) == {IPV4: "passed"}


async def test_interface_must_have_the_configured_name_as_its_main_name() -> None:
    context = context_of({"interface": "near"})
    assert await states(vip_link, context) == {IPV4: "passed"}
    ip("link", "set", "near", "down")
    ip("link", "set", "near", "name", "ens19", "up")
    ip("link", "property", "add", "dev", "ens19", "altname", "near")
    assert await states(vip_link, context) == {IPV4: "failed"}


async def test_each_address_is_tested_on_the_interface_with_the_smallest_network() -> None:
    ip("link", "add", "unplugged", "type", "veth", "peer", "name", "switch")
    ip("link", "set", "unplugged", "up")
    ip("addr", "add", "192.0.2.2/25", "dev", "unplugged")
    ip("addr", "add", "2001:db8::2/48", "dev", "unplugged", "nodad")
    assert await states(vip_link, context_of(BOTH_FAMILIES)) == {IPV4: "failed", IPV6: "passed"}


def test_address_that_only_a_cloud_has_needs_neither_a_link_nor_a_listener() -> None:
    context = context_of(EXEC, port=443)
    assert not any(precondition.applies(context) for precondition in (vip_link, vip_listener, vip_capabilities))


def test_floating_address_on_the_host_needs_a_listener_and_the_capabilities() -> None:
    hetzner = {"cloud": {"provider": "hetzner", "servers": {"h1": 1}, "url": "http://127.0.0.1:1"}}
    for vip in (hetzner, {key: value for key, value in EXEC.items() if key != "down"}):
        context = context_of(vip, port=443)
        assert [bool(test.applies(context)) for test in (vip_link, vip_listener, vip_capabilities)] == [False, True, True]


async def states_with_capabilities(kept: tuple[int, ...], precondition: Precondition, context: Context) -> dict[str, str]:
    def run() -> dict[str, str]:
        capabilities.keep_only(kept)  # this affects only this thread, and those that it starts
        return asyncio.run(states(precondition, context))

    with ThreadPoolExecutor(1) as thread:
        return await asyncio.wrap_future(thread.submit(run))


async def test_agent_needs_both_capabilities() -> None:
    needed = (capabilities.CAP_NET_ADMIN, capabilities.CAP_NET_RAW)
    for capability in needed:
        assert await states_with_capabilities((capability,), vip_capabilities, context_of({})) == {"": "failed"}
    assert await states_with_capabilities(needed, vip_capabilities, context_of({})) == {"": "passed"}


def test_track_file_must_be_replaceable(tmp_path: Path) -> None:
    file = tmp_path / "run" / "main.vip"
    context = context_of({**KEEPALIVED, "track_file": str(file)})

    def state() -> str:
        return asyncio.run(states_with_capabilities((), vip_track_file, context))[str(file)]

    assert state() == "failed"
    file.parent.mkdir()
    assert state() == "passed"
    file.touch()
    assert state() == "passed"
    set_path_owner(file, 1)
    assert state() == "failed"


async def test_server_that_listens_only_on_the_hosts_address_is_named(redis_binary: Path) -> None:
    with RedisMember(redis_binary, "h1", {"bind": "127.0.0.1 192.0.2.1"}) as redis:
        context = context_of(BOTH_FAMILIES, port=redis.port)
        assert await states(vip_listener, context) == {"": "unknown"}
        redis.start_manually()
        await redis.wait_for_info(role="master")
        assert await states(vip_listener, context) == {IPV4: "failed", IPV6: "failed"}
        await redis.ask("CONFIG", "SET", "bind", "*")
        assert await states(vip_listener, context) == {IPV4: "passed", IPV6: "failed"}
        await redis.ask("CONFIG", "SET", "bind", "127.0.0.1 ::*")
        assert await states(vip_listener, context) == {IPV4: "failed", IPV6: "passed"}


@pytest.mark.parametrize(("address", "ipv6_state"), [("::", "passed"), ("::ffff:192.0.2.100", "failed")])
async def test_ipv6_socket_may_serve_an_ipv4_vip(address: str, ipv6_state: str) -> None:
    ip("addr", "add", "192.0.2.100/24", "dev", "near")
    with socket.create_server((address, 443), family=socket.AF_INET6, dualstack_ipv6=True):
        assert await states(vip_listener, context_of(BOTH_FAMILIES, port=443)) == {IPV4: "passed", IPV6: ipv6_state}


def test_service_behind_a_container_port_or_a_proxy_may_listen_elsewhere() -> None:
    proxy = {"traefik_file": {"service": "db", "path": "/etc/traefik/db.yaml"}}
    contexts = (context_of({}, port=80, container="edge"), context_of({}, port=80, published_port=8080), context_of({}, proxy, port=80))
    assert not any(map(vip_listener.applies, contexts))
