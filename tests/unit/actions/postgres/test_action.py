import psycopg
import pytest

from actions.base import ActionError, Guard
from actions.postgres.action import PostgresAction
from actions.postgres.session import PostgresSession
from tests.guards import GUARD
from tests.unit.actions.examples import instance


class Refused(PostgresAction[None]):
    async def _apply(self, guard: Guard) -> None:
        del guard
        raise psycopg.errors.InsufficientPrivilege("must be superuser")


async def test_postgres_error_becomes_a_one_line_action_error() -> None:
    with pytest.raises(ActionError, match=r"^refused failed with a Postgres error: must be superuser$"):
        await Refused(instance(), PostgresSession(instance())).apply(GUARD)
