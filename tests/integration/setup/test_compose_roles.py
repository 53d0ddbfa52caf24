"""Tests the creation of a Compose group's roles on a real Postgres, with psql in place of the container."""

from types import SimpleNamespace

import pytest

from agent.setup.compose.adoption import create_roles
from agent.setup.compose.group import ROLES
from agent.setup.compose.inspection import AdoptionRefused
from tests.servers.postgres import PostgresServer

pytestmark = pytest.mark.extended

PASSWORDS = {key: f"{key}-secret" for key in ROLES}


def test_existing_role_keeps_its_password(postgres: PostgresServer) -> None:
    container = SimpleNamespace(sql=postgres.psql)
    stored_hashes = "SELECT rolname, rolpassword FROM pg_authid ORDER BY 1"
    postgres.psql("ALTER ROLE quorate PASSWORD 'monitor-secret'; ALTER ROLE quorate_rewind PASSWORD 'in use'")
    before = postgres.psql(stored_hashes)
    with pytest.raises(AdoptionRefused, match=r"role quorate_rewind .* secrets/rewind\.password"):
        create_roles(container, PASSWORDS)
    assert postgres.psql(stored_hashes) == before

    for _ in range(2):
        create_roles(container, PASSWORDS | {"rewind": "in use"})
    assert postgres.psql("SELECT rolreplication FROM pg_roles WHERE rolname = 'quorate_replication'") == "t"
