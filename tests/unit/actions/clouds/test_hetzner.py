from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from actions.base import ActionError, ActionTooLate
from actions.clouds import hetzner_client
from actions.endpoint import AnyEndpoint, EndpointEvent, EndpointState, RateLimited
from agent.routing import endpoints
from agent.routing.endpoints import LeaderEndpoints
from tests.guards import GUARD
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.hetzner import READ_ONLY_TOKEN, TOKEN, Hetzner
from tests.unit.actions.clouds.entries import PG1, PG2, REFUSING_GUARD, endpoint_of
from tests.unit.agent.node_harness import ShiftedClock

IPV4 = 1
"""The ID of 203.0.113.10."""
ASSIGN = f"POST /v1/floating_ips/{IPV4}/actions/assign"


@pytest.fixture
async def api(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Hetzner]:
    monkeypatch.setenv("HCLOUD_TOKEN", TOKEN)
    monkeypatch.setattr(hetzner_client, "TIMEOUTS_S", (WAIT_LIMIT_S, WAIT_LIMIT_S))
    server = Hetzner([*(f"203.0.113.{number}" for number in range(10, 70)), "2001:db8::/64"], {11, 12})
    async with server.serving():
        yield server


def floating_ip(api: Hetzner, address: str = "203.0.113.10/32", **options: object) -> AnyEndpoint:
    return endpoint_of({"address": address, "cloud": {"provider": "hetzner", "servers": {"pg1": 11, "pg2": 12}, "url": api.url, **options}})


@pytest.mark.parametrize(("address", "number"), [("203.0.113.10/32", IPV4), ("2001:db8::64/64", 61)])
async def test_address_follows_the_leader_and_a_poll_is_one_request(api: Hetzner, address: str, number: int) -> None:
    endpoint = floating_ip(api, address)
    for leader, server in ((PG1, 11), (PG2, 12)):
        assert not (await endpoint.read_state(leader)).is_current
        await endpoint.update(leader, GUARD)
        assert await endpoint.read_state(leader) == EndpointState(is_current=True)
        assert {key: item["server"] for key, item in api.floating_ips.items() if item["server"]} == {number: server}
    api.requests.clear()
    await endpoint.read_state(PG2)
    assert api.requests == [f"GET /v1/floating_ips/{number}"]


async def test_nothing_is_assigned_without_the_lease(api: Hetzner) -> None:
    with pytest.raises(ActionTooLate):
        await floating_ip(api).update(PG1, REFUSING_GUARD)
    assert api.actions == []


async def test_assignment_is_pending_until_its_action_has_finished(api: Hetzner) -> None:
    api.finishes_at_once = False
    endpoint = floating_ip(api)
    await endpoint.update(PG1, GUARD)
    api.floating_ips[IPV4]["server"] = 11
    state = await endpoint.read_state(PG1)
    assert (state.is_current, state.is_pending) == (False, True)
    api.finish()
    assert (await endpoint.read_state(PG1)).is_current


@pytest.mark.parametrize(("error", "cause"), [("no capacity", "no capacity"), ("", "server 12, although Hetzner has accepted")])
async def test_accepted_assignment_that_is_not_applied_is_named_and_repeated(api: Hetzner, error: str, cause: str) -> None:
    api.finishes_at_once = False
    api.floating_ips[IPV4]["server"] = 12
    endpoint = floating_ip(api)
    await endpoint.update(PG1, GUARD)
    api.finish(error, is_applied=False)
    (state,) = {await endpoint.read_state(PG1) for _ in range(2)}
    assert (state.is_current, state.is_pending, cause in state.sentence) == (False, False, True)
    await endpoint.update(PG1, GUARD)
    api.finish()
    assert (await endpoint.read_state(PG1)).is_current


async def test_blocked_address_is_a_problem(api: Hetzner) -> None:
    api.floating_ips[IPV4].update(server=11, blocked=True)
    assert "blocked" in (await floating_ip(api).read_state(PG1)).problem


@pytest.mark.parametrize(
    ("status", "code", "error"),
    [(429, "rate_limit_exceeded", RateLimited), (409, "conflict", ActionError), (502, "bad_gateway", ActionError)],
)
async def test_request_that_hcloud_would_repeat_is_sent_once(api: Hetzner, status: int, code: str, error: type[ActionError]) -> None:
    endpoint = floating_ip(api)
    await endpoint.read_state(PG1)
    api.fault = (status, code)
    with pytest.raises(error, match="rate limit" if status == 429 else code):
        await endpoint.update(PG1, GUARD)
    assert api.requests.count(ASSIGN) == 1


@pytest.mark.extended
async def test_request_that_times_out_is_sent_once(api: Hetzner, monkeypatch: pytest.MonkeyPatch) -> None:
    endpoint = floating_ip(api)
    await endpoint.read_state(PG1)
    api.may_respond.clear()
    monkeypatch.setattr(hetzner_client, "TIMEOUTS_S", (WAIT_LIMIT_S, 0.2))
    with pytest.raises(ActionError, match="timed out"):
        await endpoint.update(PG1, GUARD)
    assert await eventually_async(lambda: api.requests.count(ASSIGN)) == 1


async def test_api_that_is_down_or_something_else_is_named(api: Hetzner) -> None:
    with pytest.raises(ActionError, match="ConnectionError"):
        await floating_ip(api, url="http://127.0.0.1:1").read_state(PG1)
    api.fault = (200, "not_a_listing")
    with pytest.raises(ActionError, match=api.url):
        await floating_ip(api).read_state(PG1)


async def test_standby_finds_each_mistake_and_changes_nothing(api: Hetzner, tmp_path: Path) -> None:
    token_file = tmp_path / "token"
    token_file.touch(0o600)
    endpoint = floating_ip(api, token_file=str(token_file))
    for token, cause in (("rotated", "unauthorized"), (READ_ONLY_TOKEN, "token_readonly")):
        token_file.write_text(f"{token}\n")
        with pytest.raises(ActionError, match=cause):
            await endpoint.verify_access(PG2)
    token_file.write_text(TOKEN)
    await endpoint.verify_access(PG2)
    with pytest.raises(ActionError, match="no server 13"):
        await floating_ip(api, servers={"pg1": 11, "pg2": 13}).verify_access(PG2)
    with pytest.raises(ActionError, match=r"no Floating IP 203\.0\.113\.9$"):
        await floating_ip(api, "203.0.113.9/32").verify_access(PG2)
    assert (api.actions, api.floating_ips[IPV4]) == ([], {"id": IPV4, "ip": "203.0.113.10", "server": None, "blocked": False})


async def test_address_that_was_created_again_is_found(api: Hetzner) -> None:
    endpoint = floating_ip(api)
    await endpoint.read_state(PG1)
    api.floating_ips[99] = api.floating_ips.pop(IPV4) | {"id": 99, "server": 11}
    with pytest.raises(ActionError):
        await endpoint.read_state(PG1)
    assert (await endpoint.read_state(PG1)).is_current


async def test_leader_outlasts_a_locked_address_and_corrects_a_late_request(api: Hetzner, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("POLL_INTERVAL_S", "READ_TIMEOUT_S", "UPDATE_TIMEOUT_S", "FAST_POLL_DURATION_S"):
        monkeypatch.setattr(endpoints, name, 3600.0)
    monkeypatch.setattr(endpoints, "FAST_POLL_INTERVAL_S", 0.02)
    former_leader = floating_ip(api)
    api.finishes_at_once = False
    await former_leader.update(PG1, GUARD)
    api.finishes_at_once = True
    events: list[EndpointEvent] = []
    routes = LeaderEndpoints((floating_ip(api),), PG2, ShiftedClock(), lambda _: None, events.append)
    routes.point_here(PG2.epoch, GUARD)
    try:
        await eventually_async(lambda: api.requests.count(ASSIGN) > 3)
        api.finish()
        await eventually_async(lambda: events[-1].kind == "turned")
        await former_leader.update(PG1, GUARD)
        await eventually_async(lambda: [event.kind for event in events].count("turned") == 2)
    finally:
        await routes.close()
    assert [event.kind for event in events if event.kind != "circuit"] == ["failed", "turned", "drifted", "turned"]
    assert api.floating_ips[IPV4]["server"] == 12
