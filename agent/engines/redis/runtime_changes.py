"""Finds what has been changed in a running Redis since it started, by CONFIG SET, ACL SETUSER or MODULE LOAD, and sets it again.

Redis does not say where a value comes from. So a digest of each value is recorded when the agent starts the server. An item is a setting's
name, `user NAME` or `module NAME`. Values may be secret, and never leave this node's memory.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from actions.base import ActionError
from actions.redis import files
from actions.redis.instance import RedisInstance
from actions.redis.process import find_server
from actions.redis.replication import TITLE_SETTING
from actions.redis.session import RedisRefused, RedisSession, connected
from agent.decision.settings import conceal
from agent.engines.contract import RuntimeChanges
from agent.engines.redis import file_edits
from agent.engines.redis.inventory import COMPARED, IGNORED_RULES, read_modules
from agent.toolkit.text import clean
from agent.toolkit.threads import in_thread

START_FILE = "quorate.start"
TIMEOUT_S = 10.0
RECORD_TIMEOUT_S = 1.0
MAX_PENDING = 20
USER = "user "
MODULE = "module "
OWN_SETTINGS = frozenset(
    {
        *("replicaof", "slaveof", "masteruser", "masterauth", "primaryuser", "primaryauth", "repl-backlog-ttl", TITLE_SETTING),
        *("replica-read-only", "slave-read-only", "replica-lazy-flush", "slave-lazy-flush"),
    }
)
"""The settings that the agent changes, with their aliases."""
MIN_REPLICAS_SETTINGS = frozenset({"min-replicas-to-write", "min-slaves-to-write", "min-replicas-max-lag", "min-slaves-max-lag"})


@dataclass(frozen=True, slots=True)
class Edits:
    """The server's files, and the items in them that wait for a restart."""

    files: tuple[Path, ...]
    pending: tuple[str, ...] = ()
    problem: str = ""
    """Why `pending` may not be what the operator expects."""
    is_unknown: bool = False


async def record_start(instance: RedisInstance) -> None:
    """Record the values with which the server has just started. After a failure, every item counts as changed."""
    with contextlib.suppress(ActionError, OSError):
        async with _session(instance, RECORD_TIMEOUT_S) as session:
            digests = {item: conceal(value) for item, value in (await _read(instance, session)).items()}
            record = json.dumps(
                {"process": await in_thread(find_server, instance.data_dir), "digests": digests, "files": await _file_digests(instance)}
            )
            await in_thread(files.replace, instance.data_dir / START_FILE, record, durable=False)


async def _file_digests(instance: RedisInstance) -> file_edits.Digests:
    with contextlib.suppress(ActionError):
        return await in_thread(lambda: file_edits.digests_of(file_edits.read_lines(instance)))
    return {}


async def read_edits(instance: RedisInstance) -> Edits:
    """Compare the server's files with those at its start."""
    try:
        lines = await in_thread(lambda: list(file_edits.read_lines(instance)))
        paths = tuple(map(Path, dict.fromkeys(line.file for line in lines)))
        if not (at_start := await in_thread(_record_of_start, instance, "files")):
            return Edits(paths, problem="quorate has no record of the files with which its Redis started. Use --all once", is_unknown=True)
        changed = sorted(entry for entry in file_edits.changed_items(at_start, lines) if entry[1] not in _own_settings(instance))
        if not changed:
            return Edits(paths)
        async with _session(instance, TIMEOUT_S) as session:
            values = await _read(instance, session)
    except ActionError as error:
        return Edits((instance.config_file,), problem=clean(f"{error}. Correct that, or use --all"), is_unknown=True)
    pending = set()
    problem = ""
    for file, item in changed:
        own_lines = [line for line in lines if (line.file, line.item) == (file, item)]
        if not file_edits.is_in_effect([line for line in lines if line.item == item], values.get(item)):
            pending.add(clean(item))
        elif own_lines and not file_edits.is_in_effect(own_lines, values.get(item)):
            problem = clean(f"a later line overrides the new {item} in {file}. Remove that line, which CONFIG REWRITE may have added", 400)
    return Edits(paths, tuple(sorted(pending)[:MAX_PENDING]), problem)


async def read_changes(instance: RedisInstance) -> RuntimeChanges:
    """Return the items that differ from those at the server's start, or all of them if the start was not recorded. Raises ActionError."""
    async with _session(instance, TIMEOUT_S) as session:
        values = await _read(instance, session)
        digests = await in_thread(_record_of_start, instance, "digests")
    changed = {item: value for item, value in values.items() if digests.get(item) != conceal(value)}
    return changed | dict.fromkeys(digests.keys() - values.keys())


async def reapply(instance: RedisInstance, changes: RuntimeChanges) -> tuple[str, ...]:
    """Set those of the changes again that the server does not have, and describe them. Raises ActionError."""
    lost = []
    async with _session(instance, TIMEOUT_S) as session:
        values = await _read(instance, session)
        for item in sorted(changes, key=lambda item: (item.startswith(USER), item)):  # users last, because requirepass changes one
            wanted = changes[item]
            present = values.get(item)
            if not _is_same(item, wanted, present) and (description := await _reapply_item(session, item, wanted, present)):
                lost.append(clean(description))
    return tuple(lost)


async def _reapply_item(session: RedisSession, item: str, wanted: str | None, present: str | None) -> str:
    """Return a description of the difference, or an empty string if it cannot come from a change at run time."""
    if item.startswith(MODULE):
        return f"{item} (to be {'unloaded' if wanted is None else 'loaded'} by hand)"
    if item.startswith(USER):
        name = item.removeprefix(USER)
        command = ("ACL", "DELUSER", name) if wanted is None else ("ACL", "SETUSER", name, "reset", *wanted.split(" ")[2:])
        description = f"the removal of {item}" if wanted is None else item if present is None else f"the passwords or rules of {item}"
    elif wanted is None or present is None or not await _is_accepted(session, ("CONFIG", "SET", item, present)):
        return ""  # another version has other settings, and some can be set only in the file
    else:
        command = ("CONFIG", "SET", item, wanted)
        description = f"{item} ({wanted!r}; its files have {present!r})" if item in COMPARED else item
    return description if await _is_accepted(session, command) else f"{description} (to be set by hand)"


async def _is_accepted(session: RedisSession, command: tuple[str, ...]) -> bool:
    try:
        await session.execute(*command)
    except RedisRefused as error:
        if error.code != "ERR":
            raise
        return False
    return True


def _is_same(item: str, wanted: str | None, present: str | None) -> bool:
    if item.startswith(USER) and wanted is not None and present is not None:
        return _rules(wanted) == _rules(present)
    return wanted == present


def _rules(line: str) -> list[str]:
    """Return the rules in a line of ACL LIST, sorted, because Redis 7.0 lists them in another order after each start."""
    return sorted(rule for word in line.split(" ") if (rule := word.strip("()")) not in IGNORED_RULES)


def _own_settings(instance: RedisInstance) -> frozenset[str]:
    return OWN_SETTINGS if instance.min_replicas is None else OWN_SETTINGS | MIN_REPLICAS_SETTINGS


async def _read(instance: RedisInstance, session: RedisSession) -> dict[str, str]:
    settings = await _strings(session, "CONFIG", "GET", "*")
    own = _own_settings(instance)
    values = {name: value for name, value in zip(settings[::2], settings[1::2], strict=False) if name not in own}
    values |= {USER + line.split(" ")[1]: line for line in await _strings(session, "ACL", "LIST")}
    return values | {MODULE + name: "" for name, _ in await read_modules(session)}


async def _strings(session: RedisSession, *command: str) -> list[str]:
    reply = await session.execute(*command)
    if not isinstance(reply, list):
        raise ActionError(f"Redis did not reply to {command[0]} {command[1]} with a list")
    return ["" if element is None else str(element) for element in reply]


def _record_of_start(instance: RedisInstance, key: str) -> Mapping[str, Any]:
    with contextlib.suppress(ActionError, ValueError, KeyError, TypeError):
        record = json.loads(files.read(instance.data_dir / START_FILE))
        if tuple(record["process"]) == find_server(instance.data_dir):
            return dict(record[key])
    return {}


@asynccontextmanager
async def _session(instance: RedisInstance, timeout_s: float) -> AsyncIterator[RedisSession]:
    try:
        async with asyncio.timeout(timeout_s), connected(instance.local) as session:
            yield session
    except TimeoutError:
        raise ActionError(f"{instance.local} did not respond within {timeout_s:g} s") from None
