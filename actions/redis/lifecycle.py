"""Start, stop and fence one Redis instance. A start is always read-only (sealed); nothing here can start a writable server.

A clean stop of a primary blocks writes and waits until its replicas have caught up. Redis then saves as configured. If no replica has the
data, it always saves, and keeps running if it cannot. A stop that takes too long is forced, but never if this is the only copy: the server
then exits when it has saved. Fencing is SIGKILL alone.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import signal
import subprocess
from collections.abc import Collection
from pathlib import Path

from actions.base import ActionError, ActionTimeout, Guard
from actions.instance_process import POLL_S, Process, last_lines, signal_process
from actions.redis import files
from actions.redis.action import RedisAction
from actions.redis.catch_up import CATCH_UP_TIMEOUT_S, pause_and_catch_up
from actions.redis.instance import Address, RedisInstance
from actions.redis.process import find_server, processes_of
from actions.redis.replication import read_published_timeline
from actions.redis.session import RedisRefused, RedisSession, connected
from agent.toolkit.files import open_descriptor
from agent.toolkit.polling import Polling
from agent.toolkit.system.program import Credentials, credentials_of_user
from agent.toolkit.threads import in_thread

KILL_BUDGET_S = 5.0
_LOG_PREFIX = re.compile(r"^\d+:\w \d+ \w+ \d+ [\d:.]+ [-.*#] ")
"""The prefix of each line in the Redis log."""
_REJECTED_SETTING = re.compile(r">>> '([a-z][a-z._-]*)[\s']")
"""Redis quotes the line of the configuration that it rejects. Only its first word may be repeated, because the rest can be a password."""


class StartFailed(ActionError):
    """The server exited during startup. The text includes the last line of its log."""


class Start(RedisAction[Process]):
    """Start the server as a replica without an upstream. A replica that is already running is left as it is.

    start_timeout counts from the last progress in loading the data, so a large data set may take as long as it needs.
    """

    def __init__(self, instance: RedisInstance) -> None:
        super().__init__(instance)
        self.timeout_s = instance.start_timeout_s
        self._loaded_bytes = ""

    async def _apply(self, guard: Guard) -> Process:
        instance = self.instance
        if await in_thread(find_server, instance.data_dir) is None:
            if remaining := await in_thread(self._processes):
                raise ActionError(
                    f"cannot start Redis: processes of an earlier run remain ({', '.join(map(str, remaining))}) and must be fenced first"
                )
            await guard.step("start")
            await in_thread(files.seal, instance.config_file)
            await in_thread(files.remove_temporary_files, instance.data_dir)
            await in_thread(_launch, instance)
        await Polling(None, POLL_S).until(self._is_ready)
        server = await in_thread(find_server, instance.data_dir)
        if server is None:
            raise ActionError("Redis exited immediately after starting")
        await in_thread(files.record_role, instance.data_dir, files.STANDBY, server)
        return server

    async def _is_ready(self) -> bool:
        if not await in_thread(self._processes):
            raise StartFailed(f"Redis failed to start: {await in_thread(_last_log_message, self.instance)}")
        try:
            async with connected(self.instance.local) as session:
                info = await session.info()
        except RedisRefused:
            raise
        except ActionError:
            return False
        if info["role"] != "slave":
            raise ActionError("cannot start Redis read-only: it is already running and accepts writes")
        if info["loading"] != "0" and info.get("loading_loaded_bytes", "") != self._loaded_bytes:
            self._loaded_bytes = info["loading_loaded_bytes"]
            self.extend_deadline()
        return info["loading"] == "0"

    def timeout_reason(self) -> str:
        return "Redis is making no progress loading its dataset" if self._loaded_bytes else "Redis is not responding"


class StartAnew(Start):
    """Start a server without its data, before a full synchronisation. The old files are kept for inspection.

    If it fails to start that way too (its port is in use, or its configuration is wrong), the data was not the cause and is restored.
    """

    async def _apply(self, guard: Guard) -> Process:
        data_dir = self.instance.data_dir
        if await in_thread(processes_of, data_dir):
            return await super()._apply(guard)
        moved_names = await in_thread(files.move_data_aside, self.instance.config_file, data_dir)
        try:
            return await super()._apply(guard)
        except ActionError:
            if not await in_thread(processes_of, data_dir):
                await in_thread(files.move_data_back, data_dir, moved_names)
            raise


def _launch(instance: RedisInstance) -> None:
    """Start the server in its data directory, detached and in its own session, so that it outlives the agent. Blocks."""
    privileges: Credentials = {}
    if instance.os_user is not None and os.geteuid() == 0:
        privileges = credentials_of_user(instance.os_user, with_groups=False)
    command = ("setsid", "--fork", instance.program, str(instance.config_file), "--dir", str(instance.data_dir))
    environment = {"PATH": os.environ.get("PATH", os.defpath)}
    with open_descriptor(instance.log_file, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_NOFOLLOW, 0o600) as log:
        code = subprocess.call(
            command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=instance.data_dir, env=environment, **privileges
        )
    if code != 0:
        raise ActionError(f"cannot run {instance.program}: {_last_line(instance.log_file)}")


def _last_log_message(instance: RedisInstance) -> str:
    """Return the last message of the log file in redis.conf or of the startup output, whichever was written later."""
    configured_log = files.setting(instance.config_file, "logfile")
    return _last_line(max(instance.log_file, instance.data_dir / configured_log if configured_log else instance.log_file, key=_modified_ns))


def _modified_ns(log: Path) -> int:
    """Return the modification time of a file, or 0 if it is missing or inaccessible."""
    with contextlib.suppress(OSError):
        return log.stat().st_mtime_ns
    return 0


def _last_line(path: Path) -> str:
    """Return the last message, preceded by the name of the setting that it is about, if any."""
    *earlier, last = (_LOG_PREFIX.sub("", line) for line in last_lines(path) or ["nothing was logged"])
    if earlier and (setting := _REJECTED_SETTING.match(earlier[-1])):
        return f'setting "{setting[1]}": {last}'
    return last


# ------------------------------------------------------------------ stopping


class Stop(RedisAction[int | None]):
    """Shut the server down and return its final offset after a clean stop. No process is left afterwards, or ActionError explains why.

    With `must_save`, its data is treated as the only copy.
    """

    def __init__(self, instance: RedisInstance, members: Collection[Address] = (), *, must_save: bool = False) -> None:
        super().__init__(instance)
        self._must_save = must_save
        self._members = members
        self.timeout_s = (
            CATCH_UP_TIMEOUT_S + 2 * instance.query_timeout_s + max(instance.start_timeout_s, instance.stop_timeout_s) + KILL_BUDGET_S
        )

    async def _apply(self, guard: Guard) -> int | None:
        await guard.step("stop")
        server = await in_thread(find_server, self.instance.data_dir)
        if server is not None:
            offset, is_replicated = await self._prepare_shutdown()
            is_replicated = is_replicated and not self._must_save
            limit_s = max(self.instance.stop_timeout_s, 0 if is_replicated else self.instance.start_timeout_s)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(limit_s):
                    if is_replicated:
                        await self._shut_down(server)
                    else:
                        await self._save_and_exit()
                    await Polling(None, POLL_S).until(self._is_stopped)
                    return offset
            if not is_replicated:
                raise ActionTimeout(
                    f"Redis is still saving after {limit_s:g} s. It was not killed, because no replica has all its data, and will "
                    "exit when it has saved"
                )
        if not await self._is_stopped():
            await self._kill(KILL_BUDGET_S)
        return None

    async def _shut_down(self, server: Process) -> None:
        """Shut down immediately. Without NOW, Redis would wait again for the unresponsive replicas."""
        try:
            async with connected(self.instance.local) as session:
                await session.execute("SHUTDOWN", "NOW")
        except ActionError:  # it has exited and closed the connection, or it accepts no connections
            signal_process(server, signal.SIGTERM)

    async def _save_and_exit(self) -> None:
        """Save and exit, whatever the save settings, because this is the only copy.

        Raises ActionError if the save fails. The server then accepts writes again.
        """
        async with connected(self.instance.local) as session:
            try:
                await session.execute("SHUTDOWN", "SAVE", "NOW")
            except RedisRefused as error:
                await session.execute("CLIENT", "UNPAUSE")
                raise ActionError(f"Redis was not stopped: it cannot save its data, and no replica has all of it ({error})") from None
            except ActionError:
                return  # it has exited and closed the connection

    async def _prepare_shutdown(self) -> tuple[int, bool]:
        """Pause writes on a primary, and return the final offset and whether another member has all the data.

        Raises ActionError if the server does not respond. It then keeps running; only fencing kills it unconditionally.
        """
        try:
            async with asyncio.timeout(CATCH_UP_TIMEOUT_S + self.instance.query_timeout_s), connected(self.instance.local) as session:
                info = await session.info()
                if "shutdown_in_milliseconds" in info:  # a further SHUTDOWN would only join the wait for the replicas
                    await session.execute("SHUTDOWN", "ABORT")
                if info["role"] != "master":
                    return int(info["master_repl_offset"]), True
                try:
                    return await self._pause_writes(session)
                except BaseException:
                    session.send(("CLIENT", "UNPAUSE"))
                    raise
        except (ActionError, TimeoutError, KeyError, ValueError) as error:
            reason = str(error) or "timed out"
            raise ActionError(
                f"Redis was not stopped: cannot connect to run SAVE, and it may hold the only copy of the data ({reason})"
            ) from None

    async def _pause_writes(self, session: RedisSession) -> tuple[int, bool]:
        # A primary that predates the group is saved, because the bootstrap may start from the data on its disk.
        is_managed = await read_published_timeline(session) is not None
        offset, offsets = await pause_and_catch_up(session, self._members if is_managed else ())
        return offset, bool(offsets) and min(offsets.values()) >= offset  # any live member may be promoted


class Fence(RedisAction[None]):
    """Kill every process of the instance and verify that none can run again. One that waits for a hung disk exits only later."""

    ignores_blocked = True

    def __init__(self, instance: RedisInstance, budget_s: float) -> None:
        super().__init__(instance)
        self._budget_s = budget_s
        self.timeout_s = budget_s + 1.0

    async def _apply(self, guard: Guard) -> None:
        del guard  # fencing needs no permission, and is not journalled first
        await self._kill(self._budget_s)


class Seal(RedisAction[None]):
    """Make the server start as a replica, whatever restarts it. It does not have to be running."""

    async def _apply(self, guard: Guard) -> None:
        await guard.step("seal")
        await in_thread(files.seal, self.instance.config_file)
