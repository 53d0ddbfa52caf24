import pytest

from actions.base import ActionError
from actions.postgres.instance import Upstream
from actions.postgres.session import PostgresSession
from actions.postgres.slots import copy_slots
from tests.unit.actions.examples import instance


async def test_maintaining_slots_fails_when_the_leader_is_unreachable() -> None:
    """Which slots are kept on real servers is tested in tests/integration/postgres/test_existing_servers.py."""
    local = instance()
    with pytest.raises(ActionError, match="cannot connect to n2 at"):
        await copy_slots(local, PostgresSession(local), Upstream("n2", "127.0.0.1", 1))
