"""Tests of the precondition `health_checks`, with the real scheduler and an HTTPS server that has the wrong certificate."""

import json
import ssl
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trustme
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from agent.configuration.loader import parse
from agent.configuration.model import Configuration
from agent.decision.view import ServiceState, ServiceView
from agent.monitoring.catalogue import catalogue_of
from agent.monitoring.scheduler import Scheduler
from agent.preconditions import testing
from agent.preconditions.definition import Context
from agent.preconditions.definitions.client import client_connection
from agent.toolkit.clock import SystemClock
from checks.base import Status
from tests.polling import eventually_async

pytestmark = pytest.mark.slow


def configuration_of(check: dict[str, object], runs: str) -> Configuration:
    group = {"engine": "service", "members": {"h2": {}}, "service": {"runs": runs, "unit": "edge.service", "health": ["tls"]}}
    tree = {"coordination": {"consul": {}}, "nodes": {"h2": {"address": "127.0.0.1"}}, "checks": {"tls": check}, "groups": {"edge": group}}
    return parse(json.dumps(tree), "quorate.yaml", {})


async def respond(_: web.BaseRequest) -> web.Response:
    return web.Response()


async def test_alert_only_failure_rules_out_a_standby_until_it_is_repaired(tmp_path: Path) -> None:
    authority = trustme.CA()
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    trustme.CA().issue_cert("127.0.0.1").configure_cert(tls)
    server = RawTestServer(respond)
    await server.start_server(ssl=tls)
    check: dict[str, object] = {"type": "http", "url": f"https://127.0.0.1:{server.port}/", "ca": str(tmp_path / "ca.pem")}
    configuration = configuration_of(check | {"every": "1s", "timeout": "900ms", "rise": 1, "fall": 1}, "everywhere")
    scheduler = Scheduler(SystemClock())
    view = SimpleNamespace(service=ServiceView(ServiceState.STANDBY))
    agent: Any = SimpleNamespace(scheduler=scheduler, parts=SimpleNamespace(groups={"edge": SimpleNamespace(view=view)}))
    tester = testing.Tester(client_connection, Context(configuration, "h2", SystemClock(), "edge", agent))

    async def unfit_members() -> list[str]:
        await tester.run(counts_at_once=True)
        return [result.member for result in tester.results if result.defeats_failover]

    def has_status(status: Status, action_status: Status) -> bool:
        state = scheduler.states()["tls"]
        return (state.status, state.action_status) == (status, action_status)

    try:
        await scheduler.reload(catalogue_of(configuration, "h2"))
        assert await unfit_members() == []
        scheduler.start()
        await eventually_async(lambda: has_status(Status.UNHEALTHY, Status.UNKNOWN), what="the check raises only an alert")
        assert await unfit_members() == ["h2"]
        for state in (ServiceState.PRIMARY, ServiceState.DOWN):
            view.service = ServiceView(state)
            assert (await unfit_members(), tester.results) == ([], ())
        view.service = ServiceView(ServiceState.STANDBY)
        authority.issue_cert("127.0.0.1").configure_cert(tls)
        await eventually_async(lambda: has_status(Status.HEALTHY, Status.HEALTHY), what="the check passes")
        assert await unfit_members() == []
    finally:
        await scheduler.close()
        await server.close()


def test_checks_of_a_service_that_runs_only_on_the_leader_do_not_apply() -> None:
    configuration = configuration_of({"type": "tcp", "address": "127.0.0.1:1"}, "leader")
    assert not client_connection.applies(Context(configuration, "h2", SystemClock(), "edge"))
