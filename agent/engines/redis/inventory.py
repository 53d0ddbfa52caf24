"""Reads what should be the same on every Redis member: some settings, the ACL users and the modules.

The result is published, so it contains no secret. Redis stores a password as its unsalted SHA-256, and any plain digest of that would
allow offline guessing. Passwords are therefore compared by an HMAC, or not at all if there is no key.
"""

from __future__ import annotations

import asyncio
import hmac
import re
from dataclasses import replace
from itertools import groupby
from pathlib import Path

from actions.base import ActionError
from actions.redis.instance import Address
from actions.redis.session import RedisRefused, RedisSession, connected
from agent.coordination.peers.keys import load_peer_keys
from agent.decision.settings import with_settings
from agent.decision.view import AclUser, Inventory, RedisAccess
from agent.toolkit.clients.redis_client import info_fields
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.text import clean, single_line
from agent.toolkit.threads import in_thread

COMPARED = (
    *("maxmemory", "maxmemory-policy", "maxclients", "databases", "timeout", "proto-max-bulk-len", "notify-keyspace-events"),
    *("appendonly", "appendfsync", "save", "stop-writes-on-bgsave-error", "repl-backlog-size"),
)
MIN_REPLICAS = "min-replicas-to-write"
"""It is not compared, because a promotion may set it."""
TIMEOUT_S = 5.0
MAX_USERS = 100
MAX_PASSWORDS = 4
DATA_FORMATS = {(5, 0): 9, (7, 0): 10, (7, 2): 11, (7, 4): 12, (8, 6): 13, (8, 8): 14}
"""The first release of Redis that writes each version of the RDB format. Valkey sends an older replica the format that it can load."""
IGNORED_RULES = frozenset({"sanitize-payload", "skip-sanitize-payload", "resetchannels", "alldbs"})
"""Whether Redis lists these depends on its version, and on how the user was created."""


async def read_inventory(address: Address, peer_key_file: Path | None) -> Inventory | None:
    """Read the server's settings, ACL users and modules. Return None if it does not respond."""
    try:
        async with asyncio.timeout(TIMEOUT_S), connected(address) as session:
            inventory = Inventory(redis=await read_access(session, await _read_key(peer_key_file)))
            try:
                inventory = _with_info(inventory, str(await session.execute("INFO")))
                reply = await session.execute("CONFIG", "GET", *COMPARED, MIN_REPLICAS)
            except RedisRefused:
                return inventory
    except (ActionError, TimeoutError):
        return None
    if not isinstance(reply, list):
        return inventory
    settings = {str(name): str(value) or '""' for name, value in zip(reply[::2], reply[1::2], strict=False)}
    inventory = replace(inventory, min_replicas=int(settings.pop(MIN_REPLICAS, 0)))
    return with_settings(inventory, settings)


def _with_info(inventory: Inventory, info: str) -> Inventory:
    fields = info_fields(info)
    product = "valkey" if "valkey_version" in fields else "redis"
    version = tuple(map(int, re.findall(r"\d+", fields.get(f"{product}_version", ""))[:3]))
    usage = (
        ("maxmemory", int(fields.get("used_memory", 0))),
        ("maxclients", int(fields.get("connected_clients", 0))),
        ("databases", max((int(name[2:]) for name in fields if re.fullmatch(r"db\d+", name)), default=0)),
    )
    data_format = max((number for first, number in DATA_FORMATS.items() if product == "redis" and first <= version), default=0)
    return replace(inventory, usage=usage, server_version=version, data_format=data_format)


async def _read_key(file: Path | None) -> bytes | None:
    try:
        return None if file is None else await in_thread(lambda: load_peer_keys(file).signing_key)
    except ConfigurationError:
        return None


async def read_access(session: RedisSession, key: bytes | None) -> RedisAccess:
    """Read the server's ACL users and modules. Raises ActionError if the connection fails."""
    modules = None
    try:
        modules = tuple(sorted(single_line(f"{name} {version}") for name, version in await read_modules(session)))
        reply = await session.execute("ACL", "LIST")
    except RedisRefused as error:
        return RedisAccess(modules=modules, problem=clean(str(error)))
    lines = sorted(map(str, reply)) if isinstance(reply, list) else []
    return await in_thread(_access, lines, modules, key)  # there may be thousands of users


async def read_modules(session: RedisSession) -> list[tuple[str, str]]:
    """Return the name and version of each module."""
    return re.findall(r"^module:name=([^,]+),ver=(\d+)", str(await session.execute("INFO", "modules")), re.MULTILINE)


def _access(lines: list[str], modules: tuple[str, ...], key: bytes | None) -> RedisAccess:
    users = tuple(parse_user(line, key) for line in lines)
    key_id = "" if key is None else _digest("key ID", key)
    return RedisAccess(
        digest=_digest([(user.name, user.rules_digest, user.login_digest) for user in users]),
        users=users if len(users) <= MAX_USERS else None,
        key_id=key_id if any(" #" in line for line in lines) else None,
        modules=modules,
    )


def parse_user(line: str, key: bytes | None) -> AclUser:
    """Parse a line of ACL LIST. The order of rules matters only between those that allow and those that deny, and for selectors."""
    name, _, rest = line.removeprefix("user ").partition(" ")
    tokens = [token for token in rest.replace(" (", " ( ").split(" ") if token not in IGNORED_RULES]
    hashes = sorted(token for token in tokens if token.startswith("#"))
    rules = [sorted(run) for prefix, run in groupby(tokens, key=lambda token: token[:1]) if prefix != "#"]
    user = AclUser(single_line(name), _digest(rules), _digest((name, hashes), key) if key is not None and hashes else "")
    if "off" in tokens or "nopass" in tokens:
        return replace(user, logins=() if "off" in tokens else ("nopass",))
    logins = tuple("password" if key is None else _digest((name, entry), key) for entry in hashes)
    return replace(user, logins=logins) if len(logins) <= MAX_PASSWORDS else user


def _digest(value: object, key: bytes = b"") -> str:
    return hmac.digest(key, f"quorate redis acl {value!a}".encode(), "sha256")[:8].hex()
