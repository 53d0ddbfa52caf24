"""The node's own Postgres, for the tests that query it."""

from __future__ import annotations

from actions.postgres.instance import PostgresInstance
from agent.engines.postgres.settings import instance_and_upstreams
from agent.preconditions.definition import Context


def local_postgres(context: Context) -> PostgresInstance:
    return instance_and_upstreams(context.configuration, context.group_name, context.node)[0]
