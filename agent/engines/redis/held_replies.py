"""Presents the holder (actions/redis/hold) to the decision core in the terms of synchronous replication, and carries out its changes."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from dataclasses import replace
from typing import Literal

from actions.base import ActionError
from actions.redis.hold.control import CannotHold, HolderControl, denial_in
from actions.redis.hold.messages import NO_STANDBY, Hold, Request, Standby, Status
from actions.redis.replication import read_setting
from actions.redis.session import SpareSession
from agent.decision.findings import Finding, Source, fault, warning
from agent.decision.group import Durability, GroupSpec
from agent.decision.view import BLOCKED_COMMIT_S, RefusalCause, Replica, ServiceState, ServiceView
from agent.toolkit.clock import SystemClock
from agent.toolkit.instant import Instant, has_passed
from agent.toolkit.polling import Polling

TIMEOUT_S = 2.0
RETRY_S = 60.0
SETTLE_TIMEOUT_S = 0.5
SETTLE_POLL_S = 0.001
RUN_ID_LENGTH = 16
NO_OTHER_HOST = "the group has no member at another host's address"


def run_of(run_id: str, *, is_continuous: bool = True) -> str:
    """Return `ServiceView.run_id`. A replica has another one while it lacks a backlog, as when a full synchronisation has failed."""
    return run_id[:RUN_ID_LENGTH] + ("" if is_continuous else "-")


class HeldReplies:
    """The hold on the local server's replies. Without `control`, there can be none."""

    def __init__(self, control: HolderControl | None, spare: SpareSession) -> None:
        self._control = control
        self._spare = spare
        self._is_wanted = False
        self._is_strict = False
        self._prepare_at: Instant | None = None
        self._waiting_since: Instant | None = None
        self.is_waiting = False
        """Whether the holder has paused writes."""
        self.changes = 0
        """Increases with each change of the server's role. A poll that began before one must not end the hold."""
        self._changing = asyncio.Lock()
        self._obstacle: str | None = NO_OTHER_HOST if control is None else None
        """Why this host cannot hold replies, or None until that has been tested."""
        self._may_hold: bool | None = False if control is None else None
        """Whether the packet filter may have a hold, or None until it has been read."""

    @property
    def holder_pid(self) -> int | None:
        return None if self._control is None else self._control.pid

    def set_group(self, group: GroupSpec) -> None:
        self._is_wanted = group.durability is Durability.SYNC
        self._is_strict = group.is_strict

    async def prepare(self) -> None:
        """Keep a holder running for as long as it is wanted, so that a promotion does not wait for its start."""
        now = SystemClock().now()
        is_due = not self._obstacle or self._prepare_at is None or has_passed(self._prepare_at, now)
        if self._control is not None and self._is_wanted and is_due and (self._obstacle or not self._control.is_connected()):
            self._prepare_at = now.after(RETRY_S)
            await self._observe()
        elif self._control is not None and not self._is_wanted and self._may_hold is False:
            self._control.close()

    async def _observe(self, action: Literal["observe", "report"] = "observe") -> Status | None:
        assert self._control is not None
        try:
            status = await self._control.request(Request(action=action))
        except CannotHold as error:
            self._obstacle = str(error)
            return None
        self._obstacle = denial_in(status)
        self._may_hold = self._may_hold or status["hold"] is not None
        self.is_waiting = status["is_waiting"]
        return status

    async def is_pausing_writes(self) -> bool:
        return bool(self._may_hold) and await self._observe() is not None and self.is_waiting

    # ------------------------------------------------------------------ polls

    async def begin_poll(self, *, is_primary: bool) -> None:
        """Have the holder of a primary query the servers now, so that `applied_to` does not get the answers of the previous poll."""
        if is_primary and self._is_in_use:
            await self._observe()

    @property
    def _is_in_use(self) -> bool:
        return bool(self._may_hold) or (self._is_wanted and self._obstacle == "")

    async def applied_to(self, view: ServiceView, changes: int) -> ServiceView:
        """Return the view with the state of the hold, and end a hold whose primary is gone. `changes` is from before the poll."""
        if self._may_hold is None and self._control is not None:
            self._may_hold = await self._control.has_rules()
        self.is_waiting = False
        if view.state is ServiceState.PRIMARY and self._is_in_use:
            view = self._with_status(view, await self._observe("report"))
        elif self._may_hold and changes == self.changes and not self._changing.locked() and _is_no_primary(view):
            with contextlib.suppress(ActionError, TimeoutError):
                await self._discard(is_running=view.state is ServiceState.STANDBY)
        now = SystemClock().now()
        self._waiting_since = (self._waiting_since or now) if self.is_waiting and view.sync_names else None
        if self._waiting_since is not None and has_passed(self._waiting_since.after(BLOCKED_COMMIT_S), now):
            refusal = f"writes wait for {view.sync_names[0]} to catch up"
            view = replace(view, write_refusal=refusal, refusal_cause=RefusalCause.STANDBY_FLUSH.value)
        findings = (*view.findings, *self._findings())
        return replace(view, can_hold_replies=None if self._obstacle is None else not self._obstacle, findings=findings)

    def _with_status(self, view: ServiceView, status: Status | None) -> ServiceView:
        """A replica counts only as far as the holder has seen it, because nothing else releases a reply."""
        if status is None:
            return replace(view, sync_names=(NO_STANDBY,) if self._may_hold else ())
        replicas = tuple(_as_seen(replica, status["standbys"].get(replica.name)) for replica in view.replicas)
        connected = {replica.name for replica in view.replicas if replica.streaming}
        findings = (_unreachable(name, problem) for name, problem in status["problems"].items() if not name or name in connected)
        view = replace(view, replicas=replicas, findings=(*view.findings, *findings))
        if status["hold"] is None:
            return view
        acknowledged_lsn = min(view.committed_lsn or 0, max(status["began_at"] or 0, status["confirmed"] or 0))
        return replace(view, sync_names=(status["hold"]["standby"],), sync_effective_lsn=status["began_at"], committed_lsn=acknowledged_lsn)

    def _findings(self) -> tuple[Finding, ...]:
        if not self._is_wanted or not self._obstacle:
            return ()
        result = "this member is not promoted" if self._is_strict else "a failover from this member can lose acknowledged writes"
        sentence = f"the replies of Redis cannot be held, because {self._obstacle}. So {result}. Correct that, or set `durability: async`"
        return ((fault if self._is_strict else warning)(Source.SERVER, "held_replies", sentence),)

    async def _discard(self, *, is_running: bool) -> None:
        assert self._control is not None
        async with self._changing:
            if is_running:
                async with asyncio.timeout(TIMEOUT_S), self._spare.lent(TIMEOUT_S) as session:
                    for kind in ("normal", "pubsub"):
                        await session.execute("CLIENT", "KILL", "TYPE", kind)
            await self._control.end("discard")
            self._may_hold = False

    # ------------------------------------------------------------------ changes

    @contextlib.asynccontextmanager
    async def changing(self) -> AsyncIterator[None]:
        """Keep polls and upkeep from changing the hold."""
        async with self._changing:
            try:
                yield
            finally:
                self.changes += 1

    @contextlib.asynccontextmanager
    async def leaving_the_pause(self) -> AsyncIterator[None]:
        """Keep the holder from ending a pause of writes that the agent begins."""
        await self._tell(Request(action="keep_pause"))
        try:
            yield
        finally:
            await self._tell(Request(action="own_pause"))

    async def _tell(self, request: Request) -> None:
        if self._control is not None and self._control.is_connected():
            with contextlib.suppress(CannotHold):
                await self._control.request(request)

    async def cover_new_ports(self) -> None:
        """Follow what CONFIG SET has changed, such as the ports."""
        async with self._changing:
            status = await self._observe() if self._may_hold else None
            if status is not None and (hold := status["hold"]) is not None and hold["run_id"] and self._control is not None:
                with contextlib.suppress(ActionError):
                    wanted = await self._describe_hold(hold["standby"])
                    if wanted["run_id"] == hold["run_id"] and wanted != hold:
                        await self._control.hold(wanted)

    async def wait_for(self, names: tuple[str, ...]) -> None:
        """Make the replies wait for the named member, or release them if there is none. Raises ActionError."""
        if self._control is None:
            if names:
                raise CannotHold(f"cannot hold replies, because {self._obstacle}")
        elif names:
            hold = await self._describe_hold(names[0] if len(names) == 1 else NO_STANDBY)
            self._may_hold = True
            try:
                await self._control.hold(hold)
            except CannotHold as error:
                self._obstacle = str(error)
                self._may_hold = await self._control.has_rules()
                raise
        elif self._may_hold:
            await self._control.end("release")
            self._may_hold = False

    async def _describe_hold(self, standby: str) -> Hold:
        try:
            async with asyncio.timeout(TIMEOUT_S), self._spare.lent(TIMEOUT_S) as session:
                run_id = (await session.info())["run_id"]
                settings = await session.execute("CONFIG", "GET", "port", "tls-port")
                busy_after_s = int(await read_setting(session, "lua-time-limit") or 0) / 1000
        except TimeoutError:
            raise ActionError("cannot hold replies, because Redis does not respond") from None
        ports = {int(str(port)) for port in settings[1::2]} if isinstance(settings, list) else set()
        return Hold(run_id=run_id, ports=sorted(ports - {0}), standby=standby, busy_after_s=busy_after_s)

    async def settle(self) -> None:
        """Let the replies leave that the standby has confirmed. Their clients would otherwise repeat writes that have succeeded."""
        async for _ in Polling(SETTLE_TIMEOUT_S if self._may_hold else 0, SETTLE_POLL_S):
            if not self._may_hold or (status := await self._observe()) is None or status["is_empty"]:
                return

    async def end_after_demotion(self) -> None:
        """End the hold of a server that has closed its clients' connections. If this fails, the next poll does it."""
        if self._control is not None and self._may_hold:
            with contextlib.suppress(CannotHold):
                await self._control.end("discard")
                self._may_hold = False

    def close(self) -> None:
        if self._control is not None:
            self._control.close()


def _as_seen(replica: Replica, seen: Standby | None) -> Replica:
    """The offset 0 counts as 1, as in the primary's position, where 0 means an empty server."""
    if seen is None:
        return replace(replica, streaming=False)
    return replace(replica, streaming=True, flushed_lsn=max(1, seen["offset"]), is_sync=seen["is_complete"], run_id=run_of(seen["run_id"]))


def _is_no_primary(view: ServiceView) -> bool:
    """Return whether the server is a standby, or all its sockets are closed."""
    return view.state is ServiceState.STANDBY or (view.state is ServiceState.DOWN and not view.is_waiting_for_disk)


def _unreachable(member: str, problem: str) -> Finding:
    server, login = (f"the Redis of {member}", "monitor") if member else ("the local Redis", "admin")
    sentence = f"the holder of replies cannot query {server} ({problem}), so no reply can wait for a standby. Check the login `{login}`"
    return warning(Source.SERVER, "held_replies", sentence.replace("a standby", member or "a standby"), member)
