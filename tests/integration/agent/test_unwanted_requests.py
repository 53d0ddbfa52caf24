"""A request acts only while it is wanted. Every changing route is tried on real agents, so a new one fails until it is listed here."""

import asyncio
import os
import signal
import time
from collections.abc import AsyncIterator, Callable, Mapping
from pathlib import Path
from typing import Any

import pytest

from agent.cli.api_client import ApiClient, ApiResponse
from agent.cli.main import run as run_command
from agent.coordination.peers.token_signing import STAMP_TTL_S
from agent.reporting.metrics import Metrics
from agent.reporting.status import StatusDocument
from agent.web.access import Access
from agent.web.server import make_app
from tests.polling import eventually_async, holds_async
from tests.servers.freezing import freeze
from tests.servers.small_site import NODES, TOKEN, Site, response_of, small_site
from tests.unit.agent.web.fake_agent import FakeAgent

JOB = "00000001"
GROUP = ("/api/v1/groups/main", "epoch")
SPLIT = ("/api/v1/traffic/shop", "serial")
OF_JOB = (f"/api/v1/jobs/{JOB}", "question")
REQUESTS: Mapping[str, tuple[dict[str, object], tuple[str, str]]] = {
    "/api/v1/intents": ({"kind": "switchover", "group": "main"}, GROUP),
    "/api/v1/groups/{group}/restart": ({}, GROUP),
    "/api/v1/groups/{group}/orders": ({"kind": "failover", "node": "n1", "token": "1"}, GROUP),
    "/api/v1/groups/{group}/orders/{identity}/withdraw": ({}, GROUP),
    "/api/v1/jobs": ({"subject": "main", "kind": "rolling-restart", "identity": "00000002"}, GROUP),
    "/api/v1/jobs/{identity}/abort": ({}, OF_JOB),
    "/api/v1/jobs/{identity}/confirm": ({}, OF_JOB),
    "/api/v1/traffic/{name}": ({"weights": {"green": 100}, "force": True}, SPLIT),
    "/api/v1/traffic/{name}/release": ({}, SPLIT),
    "/api/v1/remediations/{identity}/approve": ({}, ("", "steps_taken")),
    "/api/v1/remediations/pause": ({}, ("", "paused")),
    "/api/v1/remediations/resume": ({}, ("", "paused")),
    "/api/v1/silences": ({"checks": ["shop"], "duration_s": 600}, ("", "shop")),
    "/api/v1/silences/end": ({"checks": ["shop"]}, ("", "shop")),
}
"""A body for each changing route, and a key of its state, after the route that returns this key."""
NO_REQUESTS = {
    "/api/v1/groups/{group}/orders/plan": "changes nothing",
    "/api/v1/jobs/plan": "changes nothing",
    "/api/v1/alerts": "a hint; Alertmanager is asked before each step",
    "/api/v1/sentinel-event": "a hint; Sentinel is asked",
    "/heartbeats/{check}": "reports what has happened",
    "/api/v1/peers/{group}/promise": "signed with a stamp",
    "/api/v1/peers/{group}/connections": "signed with a stamp",
}


def test_every_changing_route_is_listed() -> None:
    routes = make_app(FakeAgent().sources, Metrics(), Access()).router.routes()
    changing = {route.resource.canonical for route in routes if route.method not in {"GET", "HEAD", "OPTIONS"}}
    assert changing == REQUESTS.keys() | NO_REQUESTS.keys()


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    async with small_site(tmp_path) as running:
        yield running


def filled(path: str, run: str = "0") -> str:
    return path.format(group="main", name="shop", identity=run if "remediations" in path else JOB)


async def state_of(site: Site, node: str) -> object:
    """Return everything that the requests would change."""
    status = await site.until(node, bool)
    (group,) = status.groups
    return group.epoch, group.paused, group.intents, status.silences, status.remediations, status.traffic[0].serial, status.jobs.open


@pytest.mark.timeout(600)
async def test_requests_to_a_stopped_agent_do_nothing_when_it_continues(site: Site) -> None:
    first = await site.healthy_group("n1")
    stopped, target = (node for node in NODES if node != first.leader)
    _, stamp = await site.ask(stopped, "/api/v1/stamp")

    freeze(site.agents.pid(stopped))
    waiting = {path: await site.send(stopped, filled(path), body) for path, (body, _) in REQUESTS.items()}
    sent_s = time.monotonic()
    code, output = await site.quorate(target, "switchover", "main", "--to", target)
    assert code == 0, output
    await eventually_async(lambda: time.monotonic() - sent_s > STAMP_TTL_S + 1)
    before = await state_of(site, target)
    for path, (body, _) in REQUESTS.items():  # these have not waited long, but their senders give up
        _, writer = await site.send(stopped, filled(path), body)
        writer.close()
        await writer.wait_closed()
    os.kill(site.agents.pid(stopped), signal.SIGCONT)

    responses = {path: await response_of(*connection) for path, connection in waiting.items()}
    for path, (status, response) in responses.items():
        assert (path, status, "has waited" in response.get("error", "")) == (path, 409, True), response
    for path, (body, _) in REQUESTS.items():  # as if a proxy or the network had held them
        status, response = await site.ask(stopped, filled(path), body | stamp)
        assert (path, status, "its stamp is older" in response.get("error", "")) == (path, 409, True), response

    async def is_unchanged() -> bool:
        return await state_of(site, target) == before

    await holds_async(is_unchanged, 3.0)
    assert (await site.healthy_group(stopped)).leader == target


@pytest.mark.timeout(600)
async def test_requests_are_refused_if_the_state_is_not_the_one_that_they_name(site: Site) -> None:
    alert = {"status": "firing", "labels": {"alertname": "Down"}}
    assert (await site.ask("n1", "/api/v1/alerts", {"version": "4", "alerts": [alert]}))[0] == 200
    run = (await site.ask("n1", "/api/v1/remediations"))[1][0]["identity"]
    restart = {"subject": "main", "kind": "restart", "identity": JOB, "parameters": {"member": "n2", "switchover": True}}
    status, job = await site.ask("n1", "/api/v1/jobs", restart)
    assert status == 202, job

    for path, (body, (subject, key)) in REQUESTS.items():
        assert not subject or key in (await site.ask("n1", subject))[1]
        status, response = await site.ask("n1", filled(path, run), body | {"seen": {key: -1}})
        assert (path, status, f"{key} was -1 and is now" in response.get("error", "")) == (path, 409, True), response
        assert (await site.ask("n1", filled(path, run), body | {"seen": {"typo": 1}}))[0] == 400, path

    silence, _ = REQUESTS["/api/v1/silences"]
    wanted = silence | (await site.ask("n1", "/api/v1/stamp"))[1] | {"seen": {"shop": None}}
    assert [(await site.ask("n1", "/api/v1/silences", body))[0] for body in (wanted, wanted, silence)] == [200, 409, 200]


@pytest.mark.extended
@pytest.mark.timeout(600)
async def test_commands_are_refused_if_a_colleague_acts_while_they_are_on_their_way(
    site: Site, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    loop = asyncio.get_running_loop()
    post = ApiClient.post
    monkeypatch.setenv("QUORATE_TOKEN", TOKEN)

    async def error_of(command: str, colleagues_command: str, has_changed: Callable[[StatusDocument], object]) -> str:
        async def interfere() -> None:
            await site.quorate("n1", *colleagues_command.split())
            await site.until("n1", has_changed)

        def late_post(*arguments: Any, **options: Any) -> ApiResponse:
            asyncio.run_coroutine_threadsafe(interfere(), loop).result()
            return post(*arguments, **options)

        monkeypatch.setattr(ApiClient, "post", late_post)
        await asyncio.to_thread(run_command, [*command.split(), "--config", str(site.agents.directory / "n1.yaml"), "--node", "n1"])
        return capsys.readouterr().err

    errors = [
        await error_of("rollout shop --detach", "traffic shop --set green=100 --force", lambda status: status.traffic[0].serial),
        await error_of("restore main --yes --accept-data-loss", "switchover main --yes", lambda status: status.groups[0].epoch > 1),
        await error_of("remediation resume", "remediation pause", lambda status: status.remediations.paused),
    ]
    assert [error for error in errors if "the state has changed" not in error] == []


@pytest.mark.extended
@pytest.mark.timeout(600)
async def test_job_that_is_requested_again_is_not_refused_for_what_it_has_changed(site: Site) -> None:
    """A command repeats its request if the response is lost."""
    before = await site.healthy_group("n1")
    parameters = {"member": before.leader, "switchover": True}
    restart = {"subject": "main", "kind": "restart", "identity": JOB, "parameters": parameters, "seen": {"epoch": before.epoch}}
    assert (await site.ask("n1", "/api/v1/jobs", restart))[0] == 202
    await site.until("n2", lambda status: status.groups[0].epoch != before.epoch)
    assert [(await site.ask("n2", "/api/v1/jobs", restart | {"identity": identity}))[0] for identity in (JOB, "00000002")] == [202, 409]


@pytest.mark.extended
@pytest.mark.timeout(600)
async def test_resume_says_that_it_needs_the_leader_and_does_not_act_when_that_returns(site: Site) -> None:
    leader = (await site.healthy_group("n1")).leader
    other = next(node for node in NODES if node != leader)
    assert (await site.quorate(other, "pause", "main"))[0] == 0
    await site.agents.supervisor.stop(leader, signal.SIGKILL)

    code, output = await site.quorate(other, "resume", "main")
    assert (code, output.count(f"only the leader can end a pause, and the agent on {leader} is unreachable")) == (1, 2), output

    site.start_again(leader)
    await site.until(leader, lambda status: status.groups[0].writes.taken)

    async def is_paused() -> bool:
        return (await site.until(leader, bool)).groups[0].paused

    await holds_async(is_paused, 5.0)
