"""Runs the user's own query for the `postgres` check: one statement, in a read-only transaction that is rolled back."""

from __future__ import annotations

import math
from datetime import timedelta
from decimal import Decimal
from typing import Any

import psycopg

from agent.toolkit.clients.postgres_queries import run_bounded
from agent.toolkit.clients.postgres_sessions import local_timeout_sql
from agent.toolkit.text import clean
from checks.base import Measurement, Unit
from checks.findings import Cause, Finding, healthy, unhealthy, unknown
from checks.network import Failure, Progress, Reason
from checks.postgres.client import Connection, explain_query
from checks.thresholds import Thresholds, ValueFacts

QUERY_VALUE: Measurement[ValueFacts] = Measurement("query_value", Unit.NONE, "The result of `query`.", lambda f: f.value, title="query")
SERVER_SHARE = 0.8
CLIENT_SHARE = 0.9
"""The shares of the remaining time after which the server, and then the check, ends the query. A run that timed out blames the server."""
_CLASSES_OF_OWN_ERRORS = ("0A", "21", "22", "25", "2F", "38", "3F", "40", "42", "54", "55", "P0")
"""The SQLSTATE classes of errors that say something about the query, and nothing about the server's health."""


async def run_query(
    connection: Connection, query: str, thresholds: Thresholds, name: str, progress: Progress
) -> tuple[Finding, float | None]:
    """Run the query, and return the finding and its value. Raises ProbeFailed if the server fails."""
    progress.enter("running the query")
    left_s = progress.remaining_s
    too_slow = Failure(
        Reason.QUERY,
        f"the query did not finish within the check's timeout of {progress.timeout_s:g} s, or waited for a lock",
        Cause.SLOW_QUERY,
    )
    try:
        rows = await run_bounded(connection, fetch_read_only(connection, query, SERVER_SHARE * left_s), CLIENT_SHARE * left_s)
    except TimeoutError:
        raise too_slow.error from None
    except psycopg.Error as error:
        if isinstance(error, psycopg.errors.QueryCanceled | psycopg.errors.LockNotAvailable):
            return too_slow.finding, None
        if (error.sqlstate or "").startswith(_CLASSES_OF_OWN_ERRORS) or isinstance(error, psycopg.DataError):
            return unknown(Cause.QUERY_FAILED, f"the query failed: {clean(error.diag.message_primary or str(error))}"), None
        raise explain_query(error, name).error from None
    if len(rows) != 1 or len(rows[0]) != 1:
        return unknown(Cause.QUERY_FAILED, "the query must return exactly one row with one column"), None
    return _evaluate(rows[0][0], thresholds)


async def fetch_read_only(connection: Connection, query: str, timeout_s: float) -> list[tuple[Any, ...]]:
    """Return up to two rows. The cursor keeps the rest on the server, and accepts no statement but a query.

    The session keeps its settings, except for what a standby or psycopg cannot work with.
    """
    begin = f"BEGIN ISOLATION LEVEL READ COMMITTED READ ONLY; SET LOCAL intervalstyle = postgres; {local_timeout_sql(timeout_s)}"
    await connection.execute(begin.encode(), prepare=False)
    try:
        # Binary results need the extended protocol, in which the server refuses a second statement.
        await connection.execute(f"DECLARE quorate_check NO SCROLL CURSOR FOR {query}".encode(), prepare=False, binary=True)
        cursor = await connection.execute(b"FETCH 2 FROM quorate_check", prepare=False)
        return await cursor.fetchall()
    finally:
        if not connection.broken:
            await connection.execute(b"ROLLBACK", prepare=False)


def _evaluate(result: object, thresholds: Thresholds) -> tuple[Finding, float | None]:
    if isinstance(result, bool) and not thresholds.limits:
        finding = healthy("the query returned true") if result else unhealthy(Cause.UNEXPECTED_CONTENT, "the query returned false")
        return finding, float(result)
    if result is None:
        return unknown(Cause.QUERY_FAILED, "the query returned NULL. Use coalesce() to say what that means"), None
    if isinstance(result, timedelta):
        result = result.total_seconds()
    if not isinstance(result, int | float | Decimal) or math.isnan(result):
        return unknown(Cause.QUERY_FAILED, "the query must return a number, an interval or a boolean"), None
    return thresholds.evaluate("the query returned", float(result)), float(result)
