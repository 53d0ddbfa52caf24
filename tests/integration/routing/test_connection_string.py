"""Tests that the connection string in docs/applications.md finds the primary, whichever other member is down."""

import re
from collections.abc import Callable
from itertools import permutations
from pathlib import Path

import psycopg
import pytest

from tests.servers.misbehaving import blackhole
from tests.servers.postgres import PASSWORDS, PostgresServer, copy_new_cluster

pytestmark = pytest.mark.extended

MANUAL = Path(__file__).parents[3] / "docs" / "applications.md"


def test_multi_host_connection_string_finds_the_primary(make_postgres: Callable[[], PostgresServer]) -> None:
    primary = make_postgres()
    standby = make_postgres()
    copy_new_cluster(primary)
    primary.start()
    standby.base_backup_from(primary)
    standby.start()
    (parameters,) = re.findall(r"^host=[0-9.,]+ (.+)$", MANUAL.read_text(), re.MULTILINE)
    login = f"user=plain password={PASSWORDS['plain']} dbname=postgres"
    with blackhole() as dead_port:
        for ports in permutations((dead_port, standby.port, primary.port)):
            conninfo = f"host=127.0.0.1,127.0.0.1,127.0.0.1 port={','.join(map(str, ports))} {parameters} {login}"
            assert primary.run("psql", "-XAtqc", "SHOW port", conninfo).strip() == str(primary.port)
            with psycopg.connect(conninfo) as connection:
                assert connection.info.port == primary.port
