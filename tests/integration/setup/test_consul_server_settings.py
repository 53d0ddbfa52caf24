"""Tests of the Consul server configurations that quorate ships or generates, with a real server."""

import json
import re
import time
from pathlib import Path

import pytest

from agent.setup.consul_server import consul_configuration
from tests.lab.servers.consul.consul import ConsulCluster, ConsulServer, ServerPlan, free_loopback_addresses
from tests.plugins.left_out import require_part

pytestmark = [pytest.mark.slow, pytest.mark.extended]

CONFIG = Path(__file__).parents[3] / "config"
YEAR_S = 365 * 86400


def test_consul_server_with_the_shipped_settings_starts_after_a_year_offline(tmp_path: Path) -> None:
    texts = (
        consul_configuration({f"pg{number}": f"192.0.2.{number}" for number in (1, 2, 3)}, has_tls=True),
        (CONFIG / "compose" / "consul.hcl").read_text(),
        (CONFIG / "kubernetes" / "consul.yaml").read_text(),
    )
    ((age,),) = {tuple(re.findall(r'server_rejoin_age_max *= "(\w+)"', text)) for text in texts}

    class Plan(ServerPlan):
        def configuration(self) -> dict[str, object]:
            return super().configuration() | {"server_rejoin_age_max": age}

    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "server_metadata.json").write_text(json.dumps({"last_seen_unix": int(time.time()) - YEAR_S}))
    cluster = ConsulCluster([ConsulServer(Plan("returned", tmp_path, require_part("Consul"), *free_loopback_addresses(1)))])
    try:
        cluster.start()
        cluster.wait_leader()
    finally:
        cluster.kill()
