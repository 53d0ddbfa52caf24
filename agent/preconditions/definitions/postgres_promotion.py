"""The settings of a Postgres standby that take effect only when it is promoted."""

from __future__ import annotations

from collections.abc import AsyncIterator

import psycopg

from actions.base import ActionError
from actions.postgres.session import PostgresSession, error_summary
from agent.decision.severity import Severity
from agent.engines.postgres.settings import instance_and_upstreams
from agent.preconditions.definition import Context, Observation, Scope, failed, precondition, unknown
from agent.toolkit.threads import in_thread

_READ_ONLY_QUERY = """
SELECT sourcefile FROM pg_settings
WHERE name = 'default_transaction_read_only' AND reset_val = 'on' AND source = 'configuration file' AND pg_is_in_recovery()
"""


@precondition(
    Scope.MEMBER,
    Severity.CRITICAL,
    consequence="it would refuse writes after its promotion",
    remedy="Remove the setting, and reload Postgres. A standby is read-only without it",
    rules_out_successor=True,
    every_s=30.0,
)
async def postgres_writable(context: Context) -> AsyncIterator[Observation]:
    """A standby does not have `default_transaction_read_only = on`."""
    instance, _ = await in_thread(lambda: instance_and_upstreams(context.configuration, context.group_name, context.node))
    session = PostgresSession(instance)
    try:
        rows = await session.rows(_READ_ONLY_QUERY)
    except (ActionError, psycopg.Error) as error:
        yield unknown("", f"cannot read the settings of {context.node}: {error_summary(error)}")
        return
    finally:
        await session.disconnect()
    for (file,) in rows:
        yield failed("", f"{context.node} has default_transaction_read_only = on in {file}")
