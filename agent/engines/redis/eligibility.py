"""Detect, before a failover, why this Redis is not fit to be primary: denied commands, and full synchronisations that never complete."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from agent.decision.view import RefusalCause
from agent.reporting.write_availability import WRITE_PROBE_TIMEOUT_S
from agent.toolkit.instant import Instant, observer_elapsed_s
from checks.network import ProbeFailed, Reason
from checks.redis.client import Refused
from checks.redis.commands import PROBE_KEY
from checks.redis.facts import LinkFacts, RedisFacts, Role

REQUIRED_COMMANDS = (
    ("CONFIG", "SET", "a", "b"),
    ("CONFIG", "GET", "a"),
    ("REPLICAOF", "NO", "ONE"),
    ("CLIENT", "PAUSE", "1"),
    ("SHUTDOWN",),
)
"""The commands that quorate needs to promote and to stop a server."""
MAX_UNFINISHED_SYNCS = 3
"""How many full synchronisations may start without completing before that is reported.

One may fail because its leader died, and another because of the link.
"""
STABLE_LINK_S = 10.0
"""A link that has been up this long has completed its synchronisation. One that overflows the leader's buffer is also up briefly."""

REFUSALS = {
    "OOM": (RefusalCause.OUT_OF_MEMORY, "Redis rejects writes because it has reached maxmemory and cannot evict keys (OOM)"),
    "MISCONF": (RefusalCause.CANNOT_SAVE, "Redis rejects writes because it cannot save its data to disk (MISCONF)"),
    "NOREPLICAS": (RefusalCause.TOO_FEW_REPLICAS, "Redis rejects writes because it has fewer replicas than min-replicas-to-write"),
}
"""The cause and message for each error code."""

ProcessIdentity = tuple[int, int]


class AclProbe:
    """Tests with ACL DRYRUN that the server permits the commands that quorate needs. A success is cached for the life of the process."""

    def __init__(self, execute: Callable[..., Awaitable[str]], user: str) -> None:
        self._execute = execute
        self._user = user
        self._verified_process: ProcessIdentity | None = None

    async def denied_command(self, process: ProcessIdentity, timeout_s: float) -> str:
        """Return a message about the first required command that is disabled or denied, or "" if none is or that is unknown."""
        if process == self._verified_process:
            return ""
        for command in REQUIRED_COMMANDS:
            name = " ".join(command[: 1 + (command[0] in {"CONFIG", "CLIENT"})])
            try:
                reply = await self._execute(timeout_s, "ACL", "DRYRUN", self._user, *command)
            except Refused as error:
                if re.search(r"Command '.*' not found", error.text):
                    return (
                        f"quorate cannot manage this Redis because {command[0]} is disabled. Remove `rename-command {command[0]}` "
                        "from redis.conf"
                    )
            except ProbeFailed:
                return ""
            else:
                if reply != "OK":
                    return (
                        f"quorate cannot manage this Redis because user {self._user} (`admin`) may not run {name}. Grant it in the "
                        "user's ACL"
                    )
        self._verified_process = process
        return ""


async def write_refusal(
    execute: Callable[..., Awaitable[str]], facts: RedisFacts, timeout_s: float, *, was_refusing: bool, info_s: float
) -> tuple[str, str]:
    """Return the cause (a RefusalCause value) and a message if a master rejects or blocks writes, and otherwise empty strings.

    The test is a write command that changes nothing, so Redis itself gives the answer. It is sent only if INFO shows a possible cause. The
    only sign of a pause is that it blocks clients, such as the other nodes' probes. A timeout proves nothing if the server is so busy that
    INFO was slow too; that took `info_s`.
    """
    if facts.role is Role.MASTER and facts.is_stopping:
        return RefusalCause.OTHER.value, "Redis is shutting down, and blocks writes while it waits for its replicas"
    is_full = 0 < facts.memory.limit_bytes <= facts.memory.used_bytes
    if facts.role is Role.MASTER and (facts.failed_saves or is_full or facts.needs_replicas or facts.has_blocked_clients or was_refusing):
        try:
            await execute(min(timeout_s, WRITE_PROBE_TIMEOUT_S), "SETRANGE", PROBE_KEY, 0, "")
        except ProbeFailed as error:
            if isinstance(error, Refused) and error.code in REFUSALS:
                cause, message = REFUSALS[error.code]
                return cause.value, message
            if error.failure.reason is Reason.TIMEOUT and info_s < WRITE_PROBE_TIMEOUT_S / 2:
                return RefusalCause.OTHER.value, "Redis blocks writes. To end a CLIENT PAUSE, run `CLIENT UNPAUSE`"
    return "", ""


@dataclass(slots=True)
class FullSyncTracker:
    """Counts the full synchronisations that a replica has started from one upstream."""

    _upstream: tuple[str, int] | None = None
    _started_syncs: int = 0
    _was_syncing: bool = False
    _up_since: Instant | None = None

    def observe(self, link: LinkFacts | None, now: Instant) -> str:
        """Record the state of the replication link. Return a message if full synchronisations keep failing, and otherwise ""."""
        if link is None:  # keep the count: the link is briefly absent when the same upstream is set again
            self._was_syncing = False
            self._up_since = None
            return ""
        if self._upstream != (link.host, link.port):
            self._upstream = (link.host, link.port)
            self._started_syncs = 0
            self._was_syncing = False
            self._up_since = None
        self._started_syncs += link.is_syncing and not self._was_syncing
        self._was_syncing = link.is_syncing
        self._up_since = (self._up_since or now) if link.is_up else None
        if self._up_since is not None and observer_elapsed_s(self._up_since, now) >= STABLE_LINK_S:
            self._started_syncs = 0
        if self._started_syncs < MAX_UNFINISHED_SYNCS:
            return ""
        return (
            f"the full synchronisation from {link.host}:{link.port} has started {self._started_syncs} times without completing. Raise "
            "client-output-buffer-limit (replica) and repl-backlog-size on the primary, or see its log"
        )
