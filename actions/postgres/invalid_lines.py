"""Finds the lines of a running server's configuration files with which it would not start again."""

from __future__ import annotations

from actions.postgres.session import PostgresSession

# These have an error too, but prevent no start: a rule for TLS while that is off, a setting that waits for a restart, and one that names an
# object of another database.
_QUERY = """
SELECT DISTINCT ON (path) path, line FROM (
  SELECT coalesce(to_jsonb(rule) ->> 'file_name', current_setting('hba_file')), line_number FROM pg_hba_file_rules AS rule
  WHERE error IS NOT NULL AND error !~ 'cannot match because'
  UNION SELECT file.sourcefile, file.sourceline FROM pg_file_settings AS file
  LEFT JOIN pg_settings AS live ON lower(live.name) = lower(file.name)
  WHERE file.error IS NOT NULL AND live.context IS DISTINCT FROM 'postmaster' AND coalesce(live.name, '') NOT IN (
    'default_text_search_config', 'default_table_access_method', 'default_tablespace', 'temp_tablespaces')
) AS errors (path, line) WHERE path IS NOT NULL ORDER BY path, line
"""


async def invalid_lines(session: PostgresSession) -> dict[str, int]:
    """Return the first such line of each file. Raises ActionError and psycopg.Error."""
    return dict(await session.rows(_QUERY))
