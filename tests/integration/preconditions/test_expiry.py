"""Roles and Consul tokens that are about to expire, on real servers."""

import contextlib
import json
from types import SimpleNamespace

import pytest

from agent.configuration.loader import parse
from agent.node.wiring import open_coordinator
from agent.preconditions import coordinator
from agent.preconditions.definition import Context
from agent.preconditions.definitions.consul import consul_expiry
from agent.preconditions.definitions.postgres_roles import postgres_role_expiry
from agent.preconditions.testing import run_once
from tests.integration.preconditions.test_promotion import make_test, postgres_section
from tests.lab.servers.consul.consul import Acl, loopback_cluster
from tests.plugins.left_out import require_part
from tests.unit.agent.node_harness import ShiftedClock

pytestmark = [pytest.mark.slow, pytest.mark.extended]


async def test_role_is_named_14_days_before_its_password_expires(postgres) -> None:
    run = make_test(postgres_role_expiry, "postgres", postgres_section(postgres))
    postgres.psql("ALTER ROLE plain VALID UNTIL 'tomorrow'")
    assert await run() == {"": "passed"}, "the file does not use that role"
    with_client = make_test(postgres_role_expiry, "postgres", postgres_section(postgres), client={"dsn": "postgresql://plain@192.0.2.9/a"})
    assert await with_client() == {"plain": "failed"}
    states = {"now() + '15 days'": "passed", "now() + '13 days'": "failed", "'-infinity'": "failed", "'infinity'": "passed"}
    for time, state in states.items():
        postgres.psql(f"ALTER ROLE replicator VALID UNTIL '{postgres.psql(f'SELECT {time}')}'")
        assert await run() == {"replicator": state}


async def test_consul_token_is_a_warning_until_shortly_before_it_expires(tmp_path, monkeypatch) -> None:
    with loopback_cluster(require_part("Consul"), servers=1, acl=Acl()) as cluster:
        server = cluster.wait_leader()
        file = tmp_path / "token"
        file.touch(0o600)
        file.write_text(cluster.create_token('key_prefix "quorate" { policy = "write" }'))
        tree = {"coordination": {"consul": {"url": server.plan.url, "token_file": str(file)}}, "nodes": {"a": {}}}
        context = Context(parse(json.dumps(tree), "quorate.yaml", {}), "a", ShiftedClock(), agent=SimpleNamespace())

        async def failures():
            (result,) = await run_once(consul_expiry, context)
            return result.name, result.severity if result.state == "failed" else result.state

        async with contextlib.AsyncExitStack() as stack:
            consul = await open_coordinator(context.configuration, context.clock, None)
            stack.push_async_callback(consul.close)
            monkeypatch.setattr(coordinator, "running_coordinator", lambda *_: consul)
            assert await failures() == ("consul_token_expiry", "passed")
            file.write_text(json.loads(server.request("/v1/acl/token", "PUT", '{"ExpirationTTL": "24h"}'))["SecretID"])
            assert await failures() == ("consul_token_expiry", "warning")
            context.clock.shift_s += 23.9 * 3600
            assert await failures() == ("consul_token_expiry", "critical")
