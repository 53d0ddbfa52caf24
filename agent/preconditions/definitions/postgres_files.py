"""Finds edits of a running server's configuration files that it has not loaded. The next failover would load them."""

from __future__ import annotations

import hashlib
from collections.abc import AsyncIterator

import psycopg

from actions.base import ActionError
from actions.postgres.invalid_lines import invalid_lines
from actions.postgres.session import PostgresSession, error_summary
from agent.decision.severity import Severity
from agent.preconditions.definition import Context, Observation, Scope, failed, precondition, unknown
from agent.preconditions.local_postgres import local_postgres
from agent.reporting.remedies import ON_HOST, remedies

MAX_FILES = 50
MAX_FILE_BYTES = 1 << 20
# A copy can keep the time of modification, but not that of the change. Postgres 16 and later can include further files of rules.
_FILES_QUERY = """
SELECT path, (pg_stat_file(path, true)).change > pg_conf_load_time(), pg_read_binary_file(path, 0, %s, true) FROM (
  SELECT unnest(ARRAY[current_setting('hba_file'), current_setting('ident_file'), current_setting('config_file')])
  UNION SELECT sourcefile FROM pg_file_settings
  UNION SELECT to_jsonb(rule) ->> 'file_name' FROM pg_hba_file_rules AS rule
) AS files (path) WHERE path IS NOT NULL ORDER BY path LIMIT %s
"""


@precondition(
    Scope.MEMBER,
    Severity.WARNING,
    consequence="the edit is not in effect, and would take effect in the next failover",
    remedy=ON_HOST.reload_postgres,
    runs_while=lambda context: context.is_server_running,
    needs_agent=True,
)
async def postgres_files_loaded(context: Context) -> AsyncIterator[Observation]:
    """Postgres has loaded its files of rules and settings as they are on disk. A line that it rejects is critical."""
    try:
        async with PostgresSession(await context.once_in_thread(local_postgres)) as session:
            files = await session.rows(_FILES_QUERY, (MAX_FILE_BYTES, MAX_FILES))
            mistakes = await invalid_lines(session)
    except (ActionError, psycopg.Error) as error:
        yield unknown("", f"cannot examine the configuration files on {context.node}: {error_summary(error)}")
        return
    wording = remedies(in_container=context.in_container)
    loaded_digests = context.memory.setdefault("loaded_digests", {})
    for path, is_changed, content in files:
        digest = _digest_without_comments(content or b"")
        if path in mistakes:
            yield failed(
                path,
                f"Postgres on {context.node} rejects line {mistakes[path]} of {path}",
                severity=Severity.CRITICAL,
                consequence="the edit is not in effect, and the server would not start again",
                remedy=wording.correct_postgres_file,
            )
        elif not is_changed:
            loaded_digests[path] = digest
        elif loaded_digests.get(path) != digest:
            yield failed(path, f"{path} on {context.node} has changed since Postgres loaded it", remedy=wording.reload_postgres)


def _digest_without_comments(content: bytes) -> bytes:
    lines = (line.strip() for line in content.splitlines())
    return hashlib.sha256(b"\n".join(line for line in lines if line and not line.startswith(b"#"))).digest()
