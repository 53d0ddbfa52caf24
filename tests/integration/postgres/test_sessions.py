"""quorate's own sessions on a server whose roles have an application's settings."""

import psycopg
import pytest

from agent.toolkit.clients.postgres_queries import open_session
from agent.toolkit.clients.postgres_sessions import WRITING, with_server_values

pytestmark = pytest.mark.slow

OF_THE_APPLICATION = {
    "default_transaction_isolation": "serializable",
    "default_transaction_read_only": "on",
    "search_path": "app",
    "lock_timeout": "1s",
    "statement_timeout": "1s",
}


async def test_settings_are_overridden_and_can_be_read_without_their_timeout(postgres) -> None:
    postgres.psql("; ".join(f"ALTER ROLE ALL SET {name} = '{value}'" for name, value in OF_THE_APPLICATION.items()))
    async with await open_session(postgres.socket_dsn(), WRITING) as session:
        values = [(await (await session.execute(f"SHOW {name}")).fetchone())[0] for name in OF_THE_APPLICATION]
        assert values == ["read committed", "off", "pg_catalog", "0", "0"]
        slow_query = with_server_values("SELECT current_setting('lock_timeout') FROM pg_sleep(1.1)", session.info.server_version)
        cursor = await psycopg.AsyncClientCursor(session).execute(slow_query)
        while cursor.nextset():
            pass
        assert await cursor.fetchall() == [("1s",)]
