"""One client's Consul sessions: named after their owner, renewed while the client runs, and cleaned up when orphaned.

A session's name identifies the machine and the process that opened it. An orphan (its response was lost, or its process is gone) can
therefore be recognised, and the next client that opens a session of that name on this machine destroys it.

A session that a live process may own is never destroyed. Session renewals have no effect on the lease, which depends only on its record.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from dataclasses import astuple

import structlog

from agent.coordination.consul.requests import (
    SESSION_TTL_S,
    SessionInfo,
    create_session,
    destroy_session,
    list_sessions,
    renew_session,
)
from agent.coordination.transaction_limits import validate_session_name
from agent.toolkit.clients.consul import ConsulClient
from agent.toolkit.errors import CoordinationError
from agent.toolkit.restarting import start_loop
from agent.toolkit.system.machine import machine_id
from agent.toolkit.system.processes import ProcessIdentity, current_process, has_exited
from agent.toolkit.waiting import cancel_and_wait

log = structlog.get_logger()

RENEW_INTERVAL_S = SESSION_TTL_S / 3
RENEW_RETRY_S = 1.0
"""The delay after a failed renewal. Three more attempts fit into the rest of the TTL."""
RENEW_TIMEOUT_S = 2.0
NAME_PREFIX = "quorate "
"""The prefix of the name of every session that quorate opens."""


class Sessions:
    """The sessions that this client opened. `nonce` distinguishes clients in one process, and `prefix` distinguishes installations."""

    def __init__(self, client: ConsulClient, nonce: str, prefix: str = "") -> None:
        self._client = client
        self._nonce = nonce
        self._prefix = prefix
        self._machine = machine_id()
        self._process = current_process()
        self._open_sessions: set[str] = set()
        self._open_lock = asyncio.Lock()
        self._renew_task: asyncio.Task[None] | None = None

    async def open(self, name: str, timeout_s: float) -> str:
        """Open a session and return its ID. Orphaned sessions with the same name are destroyed."""
        validate_session_name(name)
        async with self._open_lock:
            session = await self._client.send(create_session(self._full_name(name)), timeout_s)
            self._open_sessions.add(session)
            if self._renew_task is None:
                self._renew_task = start_loop(self._renew_loop, "consul sessions")
            with contextlib.suppress(CoordinationError):  # orphans expire anyway, because they are not renewed
                await self._destroy_orphans(name, timeout_s)
        return session

    async def close_session(self, session: str, timeout_s: float) -> None:
        """Destroy the session, which releases its locks immediately."""
        self._open_sessions.discard(session)
        await self._client.send(destroy_session(session), timeout_s)

    async def close(self) -> None:
        """Stop renewing the sessions. They remain until their TTL expires."""
        await cancel_and_wait(self._renew_task)

    def _full_name(self, name: str) -> str:
        return NAME_PREFIX + json.dumps([self._prefix + name, self._machine, self._nonce, *astuple(self._process)])

    async def _destroy_orphans(self, name: str, timeout_s: float) -> None:
        for session in await self._client.send(list_sessions(), timeout_s):
            if self._is_orphan(session, name):
                log.info("session.swept", session=session.identity, name=name)
                await self._client.send(destroy_session(session.identity), timeout_s)

    def _is_orphan(self, session: SessionInfo, name: str) -> bool:
        """Return whether the session was opened under this name on this machine and has no owner.

        That is the case if its process has exited, or if this client opened it but never received its ID.
        """
        try:
            owner_name, machine, nonce, *process_fields = json.loads(session.name.removeprefix(NAME_PREFIX))
            owner = ProcessIdentity(*process_fields)
        except ValueError, TypeError:
            return False
        if not session.name.startswith(NAME_PREFIX) or owner_name != self._prefix + name or machine != self._machine or not machine:
            return False
        if nonce == self._nonce and owner == self._process:
            return session.identity not in self._open_sessions
        return has_exited(owner, self._process)

    async def _renew_loop(self) -> None:
        delay_s = RENEW_INTERVAL_S
        while True:
            await asyncio.sleep(delay_s)
            results = await asyncio.gather(*(self._renew(session) for session in tuple(self._open_sessions)))
            delay_s = RENEW_INTERVAL_S if all(results) else RENEW_RETRY_S

    async def _renew(self, session: str) -> bool:
        """Renew the session, and return whether Consul responded.

        An expired session is dropped; its user detects that by `session_is_alive`.
        """
        try:
            if not await self._client.send(renew_session(session), RENEW_TIMEOUT_S):
                self._open_sessions.discard(session)
        except CoordinationError as error:
            log.warning("session.renewal_failed", reason=str(error))
            return False
        return True
