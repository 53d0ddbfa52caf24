import json
from dataclasses import replace

import pytest

from agent.reporting.usable_roles import UsableRoles
from agent.web.patroni_routes import ROUTES
from checks.loading import load_kind
from tests.unit.agent.reporting.samples import check_status, document
from tests.unit.agent.web.fake_agent import AS_LEADER, AS_STANDBY, FakeAgent, http_request, serving


async def test_livez_and_readyz_reflect_the_agents_state() -> None:
    async with serving(FakeAgent()) as port:
        assert (await http_request(port, "/livez")).status == 200
        ready = await http_request(port, "/readyz")
        assert (ready.status, json.loads(ready.body)["ready"]) == (200, True)
    async with serving(FakeAgent(ready=(False, "it never heard the coordinator"))) as port:
        assert (await http_request(port, "/livez")).status == 200
        ready = await http_request(port, "/readyz")
        assert (ready.status, json.loads(ready.body)["sentence"]) == (503, "it never heard the coordinator")


@pytest.mark.parametrize(
    ("serves", "path", "status"),
    [
        (AS_LEADER, "leader", 200),
        (AS_LEADER, "replica", 503),
        (AS_LEADER, "sync", 503),
        (AS_STANDBY, "leader", 503),
        (AS_STANDBY, "replica", 200),
        (AS_STANDBY, "sync", 200),
        (replace(AS_STANDBY, sync=False), "sync", 503),
        (AS_STANDBY, "replica?lag=100B", 200),
        (AS_STANDBY, "replica?lag=99B", 503),
        (AS_STANDBY, "replica?lag=99", 503),
        (AS_STANDBY, "sync?lag=1MiB", 200),
        (replace(AS_STANDBY, lag_bytes=None), "replica", 200),
        (replace(AS_STANDBY, lag_bytes=None), "replica?lag=1MiB", 503),
    ],
)
@pytest.mark.parametrize("method", ["GET", "HEAD", "OPTIONS"])
async def test_role_probe_status_depends_on_role_and_lag_limit(serves: UsableRoles, path: str, status: int, method: str) -> None:
    async with serving(FakeAgent(serves_as=serves)) as port:
        response = await http_request(port, f"/groups/pg-main/{path}", method)
    assert response.status == status
    if method == "GET":
        assert json.loads(response.body)["answer"] is (status == 200)
    else:
        assert response.body == b""


@pytest.mark.parametrize(
    ("serves", "query", "passing"),
    [
        (AS_LEADER, "lag=0", "primary master leader read-write read-only read-only-sync"),
        (AS_STANDBY, "", "replica read-only sync synchronous read-only-sync"),
        (replace(AS_STANDBY, sync=False, lag_bytes=1024), "lag=1kB", "replica read-only async asynchronous"),
        (replace(AS_STANDBY, sync=False, lag_bytes=1025), "lag=1kB", ""),
    ],
)
@pytest.mark.parametrize("method", ["GET", "HEAD", "OPTIONS"])
async def test_patroni_routes_answer_by_role_and_lag(serves: UsableRoles, query: str, passing: str, method: str) -> None:
    async with serving(FakeAgent(serves_as=serves)) as port:
        statuses = {path[1:]: (await http_request(port, f"{path}?{query}", method)).status for path in ROUTES}
        root = await http_request(port, "/", "OPTIONS")
    assert statuses == {name: 200 if name in passing.split() else 503 for name in statuses}
    assert root.status == statuses["primary"]


async def test_replica_probe_reports_lag_above_the_limit() -> None:
    async with serving(FakeAgent(serves_as=AS_STANDBY)) as port:
        response = await http_request(port, "/groups/pg-main/replica?lag=99B")
    assert "100 B (requested limit: 99 B)" in json.loads(response.body)["sentence"]


@pytest.mark.parametrize(
    ("path", "status", "sentence"),
    [
        ("/groups/nope/leader", 404, "unknown group"),
        ("/groups/pg-main/boss", 404, "leader, replica or sync"),
        ("/groups/pg-main/replica?lag=much", 400, "lag: expected a size"),
        ("/groups/pg-main/replica?lag=%F0%9F%92%A5", 400, "lag: expected a size"),
    ],
)
async def test_invalid_probe_request_gets_a_client_error(path: str, status: int, sentence: str) -> None:
    async with serving(FakeAgent(serves_as=AS_STANDBY)) as port:
        response = await http_request(port, path)
        assert (await http_request(port, path, "HEAD")).status == status
    assert response.status == status
    assert sentence in json.loads(response.body)["error"]


@pytest.mark.parametrize(("worst", "status"), [("healthy", 200), ("degraded", 200), ("unknown", 200), ("unhealthy", 503)])
async def test_health_is_503_only_if_a_check_is_unhealthy(worst: str, status: int) -> None:
    fake_agent = FakeAgent(document=replace(document(), checks=(check_status(), check_status("b", status=worst))))
    async with serving(fake_agent) as port:
        overall = await http_request(port, "/health")
        database = await http_request(port, "/health/database")
        leadership = await http_request(port, "/health/leadership")
    assert (overall.status, database.status, leadership.status) == (status, status, 200)
    body = json.loads(overall.body)
    assert (body["version"], body["timestamp"], [c["name"] for c in body["checks"]]) == (
        "0.1.0",
        document().wall_s,
        ["pg-alive", "b", "pg-main"],
    )


@pytest.mark.parametrize(("kind", "part"), [("postgres", "database"), ("consul", "leadership"), ("cloudspace", "cloudspaces")])
async def test_component_health_includes_the_checks_of_its_types(kind: str, part: str) -> None:
    worst = check_status("theirs", kind, "unhealthy", load_kind(kind).part)
    async with serving(FakeAgent(document=replace(document(), checks=(worst,)))) as port:
        response = await http_request(port, f"/health/{part}")
    assert response.status == 503
    assert "theirs" in [check["name"] for check in json.loads(response.body)["checks"]]


@pytest.mark.parametrize(
    ("path", "sentence"),
    [("/health/weather", "belongs to weather"), ("/health/database", "belongs to database")],
)
async def test_health_of_a_component_without_checks_is_404(path: str, sentence: str) -> None:
    async with serving(FakeAgent(document=replace(document(), checks=()))) as port:
        response = await http_request(port, path)
    assert response.status == 404
    assert sentence in json.loads(response.body)["error"]
