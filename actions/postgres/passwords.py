"""Hashes passwords on the client. One that is part of a statement would reach the server's log and pg_stat_statements."""

from __future__ import annotations

import hashlib
import hmac
import re
from base64 import b64decode

from psycopg import pq

from actions.instance import Login


def scram_verifier(password: str) -> str:
    """Return the value for the PASSWORD clause of CREATE ROLE and ALTER ROLE. It contains no quote or backslash."""
    handle = pq.PGconn.connect_start(b"unconnected")  # libpq needs a handle but no server; an invalid string opens no connection
    try:
        return handle.encrypt_password(password.encode(), b"", b"scram-sha-256").decode()
    finally:
        handle.finish()


def matches_stored_hash(login: Login, stored: str) -> bool:
    """Return whether a hash from pg_authid matches the password of `login`.

    The hash is SCRAM-SHA-256$ROUNDS:SALT$STORED_KEY:SERVER_KEY (RFC 5803) or md5HASH.
    """
    password = (login.password or "").encode()
    if stored.startswith("md5"):
        return stored[3:] == hashlib.md5(password + login.user.encode(), usedforsecurity=False).hexdigest()
    _, rounds, salt, _, server_key = re.split("[$:]", stored)
    salted = hashlib.pbkdf2_hmac("sha256", password, b64decode(salt), int(rounds))
    return hmac.digest(salted, b"Server Key", "sha256") == b64decode(server_key)
