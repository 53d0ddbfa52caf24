"""Hashes passwords on the client. One that is part of a statement would reach the server's log and pg_stat_statements."""

from __future__ import annotations

from psycopg import pq


def scram_verifier(password: str) -> str:
    """The value for the PASSWORD clause of CREATE ROLE and ALTER ROLE. It contains no quote or backslash."""
    handle = pq.PGconn.connect_start(b"unconnected")  # libpq needs a handle but no server; an invalid string opens no connection
    try:
        return handle.encrypt_password(password.encode(), b"", b"scram-sha-256").decode()
    finally:
        handle.finish()
