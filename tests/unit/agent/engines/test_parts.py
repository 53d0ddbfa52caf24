import subprocess
import sys
from pathlib import Path

import pytest

from agent.configuration.loader import parse
from agent.engines.parts import ENGINES, parts_of
from agent.engines.postgres.adapter import PostgresAdapter
from agent.engines.postgres.probe import PostgresProbe
from agent.engines.redis.adapter import RedisAdapter
from agent.engines.redis.probe import RedisProbe
from agent.engines.service.adapter import ServiceAdapter
from agent.engines.service.probe import ServiceProbe
from tests.unit.agent.configuration.conftest import BASE

REDIS_CONFIG = BASE.replace("engine: postgres", "engine: redis").replace(
    "postgres: {socket_dir: /run/postgresql}", "redis: {config_file: /c}"
)
SERVICE_CONFIG = f"""{BASE.partition("    engine:")[0]}\
    engine: service
    members: {{pg2: {{}}}}
    service: {{runs: everywhere, directory: /srv/pg2}}
"""


@pytest.mark.parametrize(
    ("text", "service", "probe"),
    [(BASE, PostgresAdapter, PostgresProbe), (REDIS_CONFIG, RedisAdapter, RedisProbe), (SERVICE_CONFIG, ServiceAdapter, ServiceProbe)],
)
def test_group_gets_the_adapter_and_probe_of_its_engine(text: str, service: type, probe: type) -> None:
    configuration = parse(text, "base.yaml", {})
    parts = parts_of(configuration, "pg-main")
    assert isinstance(parts.service(configuration, "pg-main", "pg2"), service)
    assert isinstance(parts.probe(configuration, "pg-main"), probe)


def test_components_of_every_engine_can_be_loaded() -> None:
    assert all(load_parts() for load_parts in ENGINES.values())


@pytest.mark.extended
def test_database_clients_are_not_imported_until_needed() -> None:
    script = "import sys, agent.engines.parts; print([n for n in ('psycopg', 'checks.postgres', 'checks.redis') if n in sys.modules])"
    process = subprocess.run(
        [sys.executable, "-c", script], capture_output=True, text=True, check=True, timeout=240, cwd=Path(__file__).parents[4]
    )
    assert process.stdout == "[]\n"
