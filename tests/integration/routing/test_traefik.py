"""Tests that both Traefik types are verified in the API of a real Traefik, and what a group reports if Traefik ignores an update."""

from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest

from actions.base import ActionError
from actions.endpoint import AnyEndpoint, EndpointState, Leader
from agent.demo.cluster import MEMBERS
from agent.reporting.status import Level
from tests.guards import GUARD
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.group import ClusterOptions, running_group
from tests.servers.misbehaving import answering, refused
from tests.servers.traefik import TraefikServer
from tests.servers.webhook_receiver import receiving
from tests.unit.actions.proxies.test_traefik import TraefikConsulHarness, TraefikFileHarness

pytestmark = pytest.mark.extended

TYPO = "http: {routers: {shop: {rulee: x}}}"
Harness = TraefikConsulHarness | TraefikFileHarness


@pytest.fixture(params=[TraefikFileHarness, TraefikConsulHarness])
def harness(request: pytest.FixtureRequest) -> Iterator[Harness]:
    with ExitStack() as stack:
        yield request.param(stack)


def endpoint_with(harness: Harness, **options: object) -> AnyEndpoint:
    kind = harness.endpoint_type
    return kind(kind.options_model.model_validate({**harness.options(), "timeout": "10s", **options}))


async def state_when(endpoint: AnyEndpoint, leader: Leader, field: str) -> EndpointState:
    async def read() -> EndpointState | None:
        state = await endpoint.read_state(leader)
        return state if getattr(state, field) else None

    return await eventually_async(read, what=field)


async def test_route_is_pending_while_a_typo_elsewhere_keeps_traefik_from_loading_it(harness: Harness) -> None:
    endpoint = harness.endpoint()
    old = harness.leader("pg1")
    await endpoint.update(old, GUARD)
    assert (await state_when(endpoint, old, "is_current")).warning == ""
    if isinstance(harness, TraefikFileHarness):
        (harness.traefik.directory / "shop.yaml").write_text(TYPO)
    else:
        harness.put("traefik/http/routers/shop/rulee", "x")
    await eventually_async(lambda: "rulee" in harness.traefik.log_file.read_text())
    new = harness.leader("pg2")
    await endpoint.update(new, GUARD)
    state = await endpoint.read_state(new)
    assert (state.is_current, state.is_pending, state.epoch, harness.reached_node()) == (False, True, new.epoch, "pg1")
    assert f"127.0.0.1:{old.port}" in state.sentence
    unverified = await endpoint_with(harness, api=[]).read_state(new)
    assert (unverified.is_current, bool(unverified.warning)) == (True, True)


async def test_unusable_api_is_reported_and_does_not_prevent_the_update(harness: Harness) -> None:
    leader = harness.leader("pg2")
    with refused() as port:
        dead = f"http://127.0.0.1:{port}"
        endpoint = endpoint_with(harness, api=dead)
        assert not (await endpoint.read_state(leader)).is_current
        await endpoint.update(leader, GUARD)
        await state_when(harness.endpoint(), leader, "is_current")
        with pytest.raises(ActionError, match="Connection refused"):
            await endpoint.read_state(leader)
        state = await endpoint_with(harness, api=[harness.traefik.url, dead]).read_state(leader)
        assert (state.is_current, state.sentence) == (False, f"Traefik's API at {dead} is unreachable: Connection refused")
    async with answering(b"HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\n\r\n") as port:
        with pytest.raises(ActionError, match=r"\(HTTP 401\)\. Set headers_file"):
            await endpoint_with(harness, api=f"http://127.0.0.1:{port}").read_state(leader)


@pytest.mark.parametrize(
    ("load_balancer", "cause"),
    [({"healthCheck": {"path": "/", "interval": "100ms"}}, "health check"), ({"serversTransport": "missing"}, "disabled")],
)
async def test_service_that_traefik_cannot_use_is_a_problem(load_balancer: dict[str, object], cause: str) -> None:
    with ExitStack() as stack:
        harness = TraefikFileHarness(stack)
        leader = replace(harness.leader("pg1"), port=stack.enter_context(refused()))
        endpoint = endpoint_with(harness, load_balancer=load_balancer)
        await endpoint.update(leader, GUARD)
        state = await state_when(endpoint, leader, "problem")
        assert (state.is_current, cause in state.problem, harness.reached_node()) == (True, True, None)


async def test_ignored_update_degrades_the_group_on_every_node_and_is_notified_once(postgres_bin: Path) -> None:
    with TraefikServer(require_part("Traefik"), "", watches_folder=True) as traefik:
        traefik.start()
        route = {"service": "db", "path": str(traefik.directory / "db.yaml"), "api": traefik.url, "timeout": "4s"}
        async with receiving() as receiver:
            channel = {"webhook": {"url": receiver.url}, "after": "3s", "events": ["group.at_risk"]}
            options = ClusterOptions(postgres_bin, group={"follows_leader": [{"traefik_file": route}]}, notifications={"ops": channel})
            async with running_group(options) as group:

                async def are_all(level: Level, cause: str = "") -> bool:
                    statuses = [await group.status(name) for name in MEMBERS]
                    return all(status and status.verdict.level is level and cause in status.verdict.why for status in statuses)

                def stages() -> list[str]:
                    notices = receiver.notices()
                    first = next((index for index, notice in enumerate(notices) if "traefik_file db" in notice["why"]), len(notices))
                    return [notice["stage"] for notice in notices[first:]]

                typo = traefik.directory / "shop.yaml"
                typo.write_text(TYPO)
                group.cluster.kill_service(group.leader)
                leader = await group.new_leader()
                cause = f"traefik_file db does not send clients to {leader}"
                await group.eventually(lambda: are_all(Level.FAIR, cause), "every node reports the route", 30 + WAIT_LIMIT_S)
                await eventually_async(stages, 18 + WAIT_LIMIT_S)
                typo.unlink()
                await eventually_async(lambda: are_all(Level.GOOD))
                await eventually_async(lambda: "over" in stages())
                assert stages() == ["began", "over"]
