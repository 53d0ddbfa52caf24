"""Reads what should be the same on every Redis member: some settings, the ACL users, the modules, the commands and the CAs.

The result is published, so it contains no secret. Redis stores a password as its unsalted SHA-256, and any plain digest of that would
allow offline guessing. Passwords are therefore compared by an HMAC, or not at all if there is no key.
"""

from __future__ import annotations

import asyncio
import contextlib
import hmac
import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from itertools import groupby
from pathlib import Path

from actions.base import ActionError
from actions.redis.instance import Address
from actions.redis.session import RedisRefused, RedisSession, connected
from agent.coordination.peers.keys import load_peer_keys
from agent.decision.settings import with_settings
from agent.decision.view import AclUser, Inventory, NamedFile, RedisAccess
from agent.engines.named_files import MAX_FILE_BYTES, pem_file
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.files import open_regular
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
MAX_DISABLED_COMMANDS = 100
COMMANDS_PER_REQUEST = 20
DATA_FORMATS = {(5, 0): 9, (7, 0): 10, (7, 2): 11, (7, 4): 12, (8, 6): 13, (8, 8): 14}
"""The first release of Redis that writes each version of the RDB format."""
CA_FILE = "tls-ca-cert-file"
FILE_TIMEOUT_S = 1.0
IGNORED_RULES = frozenset({"sanitize-payload", "skip-sanitize-payload", "resetchannels", "alldbs"})
"""Whether Redis lists these depends on its version, and on how the user was created."""


DisabledByRun = dict[str, tuple[str, ...]]
"""The disabled commands of the server with this `run_id`. They change only with a restart, and take long to read."""


async def read_inventory(address: Address, peer_key_file: Path | None, cache: DisabledByRun | None = None) -> Inventory | None:
    """Read what the members compare. Return None if the server does not respond."""
    try:
        async with asyncio.timeout(TIMEOUT_S), connected(address) as session:
            inventory = Inventory(redis=await read_access(session, await _read_key(peer_key_file)))
            try:
                fields = await session.info()
                disabled = await _disabled_commands(session, fields.get("run_id", ""), {} if cache is None else cache)
                inventory = replace(_with_info(inventory, fields), disabled_commands=disabled)
                inventory = replace(inventory, files=await _read_files(session))
                reply = await session.execute("CONFIG", "GET", *COMPARED, MIN_REPLICAS)
            except RedisRefused:
                return inventory
    except ActionError, TimeoutError:
        return None
    if not isinstance(reply, list):
        return inventory
    settings = {str(name): str(value) or '""' for name, value in zip(reply[::2], reply[1::2], strict=False)}
    inventory = replace(inventory, min_replicas=int(settings.pop(MIN_REPLICAS, 0)))
    return with_settings(inventory, settings)


async def _disabled_commands(session: RedisSession, run_id: str, cache: DisabledByRun) -> tuple[str, ...] | None:
    """ACL CAT lists the commands by their original names, and COMMAND INFO finds them by their present ones. No new name is read."""
    if run_id not in cache:
        try:
            listed = [*await _list(session, "ACL", "CAT", "fast"), *await _list(session, "ACL", "CAT", "slow")]
            names = sorted({str(name) for name in listed if "|" not in str(name)})
            disabled: list[str] = []
            for start in range(0, len(names), COMMANDS_PER_REQUEST):
                asked = names[start : start + COMMANDS_PER_REQUEST]
                disabled += (name for name, info in zip(asked, await _list(session, "COMMAND", "INFO", *asked), strict=False) if not info)
        except RedisRefused:
            return None
        cache.clear()
        cache[run_id] = tuple(map(single_line, disabled))
    return cache[run_id] if len(cache[run_id]) <= MAX_DISABLED_COMMANDS else None


async def _list(session: RedisSession, *command: str) -> Sequence[object]:
    reply = await session.execute(*command)
    return reply if isinstance(reply, list) else ()


async def _read_files(session: RedisSession) -> tuple[NamedFile, ...]:
    """The CA file is left out if the agent cannot read it, as when it is only in the server's container."""
    reply = [str(item) for item in await _list(session, "CONFIG", "GET", CA_FILE, "tls-port", "tls-auth-clients")]
    settings = dict(zip(reply[::2], reply[1::2], strict=False))
    path = Path(settings.get(CA_FILE, ""))

    def read() -> NamedFile:
        with open_regular(path) as file:
            return pem_file(CA_FILE, file.read(MAX_FILE_BYTES).decode("latin-1"), admits_clients=settings.get("tls-auth-clients") != "no")

    if settings.get("tls-port", "0") != "0" and path.is_absolute():
        with contextlib.suppress(OSError):
            return (await asyncio.wait_for(in_thread(read), FILE_TIMEOUT_S),)
    return ()


def _with_info(inventory: Inventory, fields: Mapping[str, str]) -> Inventory:
    product = "valkey" if "valkey_version" in fields else "redis"
    version = tuple(map(int, re.findall(r"\d+", fields.get(f"{product}_version", ""))[:3]))
    usage = (
        ("maxmemory", int(fields.get("used_memory", 0))),
        ("maxclients", int(fields.get("connected_clients", 0))),
        ("databases", max((int(name[2:]) for name in fields if re.fullmatch(r"db\d+", name)), default=0)),
    )
    data_format = max((number for first, number in DATA_FORMATS.items() if product == "redis" and first <= version), default=0)
    return replace(inventory, usage=usage, server_version=version, data_format=data_format, is_valkey=product == "valkey")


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
