"""Announces the end of a password's validity, which Postgres later reports only as a wrong password."""

from __future__ import annotations

from collections.abc import AsyncIterator

import psycopg
from psycopg.conninfo import conninfo_to_dict

from actions.base import ActionError
from actions.postgres.session import error_summary, query_once
from agent.configuration.engine_section import postgres_of
from agent.decision.severity import Severity
from agent.preconditions.definition import Context, Observation, Scope, precondition, unknown
from agent.preconditions.expiry import expiry_at
from agent.preconditions.local_postgres import local_postgres

_QUERY = """
SELECT rolname::text, extract(epoch FROM greatest(rolvaliduntil, 'epoch'))::float8 FROM pg_authid
WHERE rolname = ANY (%s) AND rolvaliduntil IS NOT NULL AND rolpassword IS NOT NULL
"""


@precondition(
    Scope.MEMBER,
    Severity.WARNING,
    consequence="it cannot log in with that password from then on",
    remedy="Extend it with ALTER ROLE ... VALID UNTIL",
    runs_while=lambda context: context.agent is None or context.is_leader,
    every_s=60.0,
    confirm_s=0.0,
)
async def postgres_role_expiry(context: Context) -> AsyncIterator[Observation]:
    """No password of a role that quorate or `client` uses [expires soon](security.md#roles-and-tokens)."""
    sections = [postgres_of(context.group, name) for name in context.group.members]
    logins = [login for entry in sections for login in (entry.admin, entry.monitor, entry.replication, entry.rewind) if login is not None]
    roles = [(login.user, bool(login.password or login.password_file)) for login in logins]
    if (client := context.group.application_client) is not None:
        parameters = conninfo_to_dict(client.dsn or "")
        roles.append((str(parameters.get("user", "")), bool(client.password_file or parameters.get("password"))))
    with_password = {role for role, has_password in roles if has_password}
    try:
        rows = await query_once(await context.once_in_thread(local_postgres), _QUERY, ([role for role, _ in roles],))
    except (ActionError, psycopg.Error) as error:
        yield unknown("", f"cannot read the roles on {context.node}: {error_summary(error)}")
        return
    for role, expires_wall_s in rows:
        yield expiry_at(context, role, f"the password of the role {role}", expires_wall_s, is_needed=role in with_password)
