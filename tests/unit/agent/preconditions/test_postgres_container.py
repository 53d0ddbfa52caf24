from types import SimpleNamespace
from typing import cast

import pytest

from agent.configuration.loader import parse
from agent.preconditions.definition import Context, RunningAgent
from agent.preconditions.definitions.postgres_container import single_container
from agent.preconditions.testing import run_once
from tests.unit.agent.reporting.samples import ManualClock

TEXT = """
coordination: {local: {path: /c}}
nodes: {db-1: {}}
groups: {db: {engine: postgres, members: {db-1: {}}, postgres: {data_dir: /data/main, socket_dir: /run/postgresql, bin_dir: BIN_DIR}}}
"""


def context_of(bin_dir: str, environment: dict[str, str], *, in_container: bool) -> Context:
    agent = cast("RunningAgent", SimpleNamespace(parts=SimpleNamespace(in_container=in_container), environment=environment))
    return Context(parse(TEXT.replace("BIN_DIR", bin_dir), "f", {}), "db-1", ManualClock(), "db", agent)


async def test_member_of_two_containers_is_advice_that_status_and_other_nodes_do_not_get() -> None:
    context = context_of("/opt/quorate/database", {}, in_container=True)
    assert single_container.applies(context)
    (result,) = await run_once(single_container, context)
    assert (result.state, result.severity, result.is_listed, result.member) == ("failed", "info", False, "")
    assert result.line == (
        "db-1 is two containers, so a restart of Docker can leave the database down. "
        "Run Postgres and its agent in one container (docs/compose.md#members)"
    )


@pytest.mark.parametrize(
    ("bin_dir", "environment", "in_container"),
    [
        ("/usr/lib/postgresql/17/bin", {}, True),
        ("/opt/quorate/database", {"KUBERNETES_SERVICE_HOST": "127.0.0.1"}, True),
        ("/opt/quorate/database", {}, False),
    ],
)
def test_single_container_a_pod_and_a_host_are_not_advised(bin_dir: str, environment: dict[str, str], *, in_container: bool) -> None:
    assert not single_container.applies(context_of(bin_dir, environment, in_container=in_container))
