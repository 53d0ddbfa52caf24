"""The adapter for any service with one active instance. It implements engines/contract.py.

With `runs: leader`, the service is active while one of its processes is running. Otherwise it is on standby, or down if it exited by itself
and has not been made ready again, so that a crash can be told from standby. With `runs: everywhere`, it is active while this node is
promoted. A marker file in the state directory keeps that across agent restarts; fencing removes the marker and the VIP, and kills nothing.

systemd keeps a start job that nothing waits for any more, and may run it after fencing has found no process. An empty control group
therefore proves nothing from before such a start until it succeeds or systemd has stopped the unit. For a unit with `runs: leader`, the
marker file records this.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import subprocess
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import structlog

from actions.base import ActionError, ActionTooLate, Guard
from actions.program_service import privileges_for, run_service_command, start_program, wait_for_port
from agent.configuration.engine_section import service_of
from agent.configuration.model import Configuration
from agent.configuration.sections.instances import Service as Section
from agent.decision.command import RejoinMode
from agent.decision.lease import Position, Promotion
from agent.decision.view import ServiceState, ServiceView
from agent.engines.instances import log_of
from agent.engines.local_server import DiskPoll, DiskStalled
from agent.engines.service.container import ServiceContainer, container_of
from agent.engines.service.health import STARTUP_GRACE_S, Health
from agent.engines.service.processes import (
    autostart_problem,
    has_pending_start,
    is_systemd_responding,
    kill_during,
    start_error_of,
    target_of,
)
from agent.engines.service.rules import FIXED_POSITION
from agent.toolkit.clock import Clock, SystemClock
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.polling import Polling
from agent.toolkit.system.machine import boot_id
from agent.toolkit.system.program import Credentials
from agent.toolkit.threads import JobTimeout, Worker, in_thread
from agent.watchdog.deadline import Target, TargetKind
from agent.watchdog.process import is_hidden, start_ticks
from agent.watchdog.process_access import NoProcessAccess, inspect, require_access
from agent.watchdog.targets import kill_target, pids_of
from checks.base import Status

log = structlog.get_logger()

POLL_S = 0.01
APPEAR_TIMEOUT_S = 1.0
"""How long the processes may take to appear in their directory or cgroup, after a start command or systemd has returned."""
MARKER_TIMEOUT_S = 1.0
FAILED_FENCE_DELAY_S = 0.5
"""The minimum duration of a failed fence, because it is retried at once."""
KILLS_BEFORE_DOCKER = 50
"""After this many failed kill attempts (0.1 s), Docker is asked to kill the container. SIGKILL may not wake a paused one."""
EMPTY_SCANS_REQUIRED = 3
"""This many consecutive empty scans prove that no process is left. One scan may miss a child whose parent was just exiting."""


class ServiceAdapter:
    """Controls the local instance. `target` identifies its processes; if it is None, only the health checks determine its state.

    `container` is the container that it runs in, if any.
    """

    def __init__(
        self, section: Section, target: Target | None, marker: Path, clock: Clock, container: ServiceContainer | None = None
    ) -> None:
        self._section = section
        self._container = container
        self._target = target
        self._marker = marker
        self._clock = clock
        self._is_everywhere = section.runs == "everywhere"
        is_killed = target is not None and not self._is_everywhere
        self.data_dir = Path(os.path.realpath(target.data_dir)) if target is not None and is_killed else None
        self.guarded_as = TargetKind(target.kind) if target is not None and is_killed else TargetKind.ADDRESSES
        self.owner_uid = os.getuid() if target is None else target.uid
        self._is_ready = False
        """Whether `start` has put it on standby, and nothing has happened to it since."""
        self._is_promoted = self._is_everywhere and self._has_marker()
        self._disk = DiskPoll(clock)
        """It keeps the scans in order, so that a poll never applies an older one than an action has seen."""
        self._marker_writer = Worker("quorate-marker")
        self._main_pid: int | None = None
        self._has_pending_start = section.unit is not None and not self._is_everywhere and self._has_marker()
        """Whether systemd may still start it, because a start failed or an earlier agent process did not see it finish."""
        self._start_error = ""
        """Why this node must not run the service, according to the last `start`."""
        self._has_checked_autostart = section.unit is None
        self._unfenceable_reason = ""
        """Why fencing cannot be confirmed: the service may be running where no fence finds it. Only an agent restart clears this."""
        self._started_at: Instant | None = None
        """When it was last started for a promotion, or None if it has been stopped or fenced since."""
        self._known_processes: tuple[tuple[int, int], ...] = ()
        """Its processes (pid, start time) at the last poll since that start."""
        self._children: list[subprocess.Popen[bytes]] = []
        """The children that this agent process has started and not reaped. The last one may be running."""
        only_active = not self._is_everywhere
        self._health = Health(section.health, only_active, section.start_timeout, section.rest, section.failover_after)

    # ------------------------------------------------------------------ status

    def on_check_result(self, check: str, status: Status, sentence: str) -> bool:
        """Record the status of a check. Return whether the check concerns this service."""
        return self._health.on_check_result(check, status, sentence)

    async def read(self, timeout_s: float) -> ServiceView:
        if self._container is not None:
            await self._container.poll()
        try:
            self._require_access()
            is_running = self._is_child_running() or await self._is_running(timeout_s)
        except DiskStalled as error:
            return ServiceView(ServiceState.UNKNOWN, position=FIXED_POSITION, sealed=True, sentence=str(error))
        except NoProcessAccess as error:
            return ServiceView(ServiceState.UNKNOWN, position=FIXED_POSITION, sealed=True, unhealthy_reason=str(error))
        if self._container is not None and not self._container.is_known and not is_running:
            return ServiceView(ServiceState.UNKNOWN, position=FIXED_POSITION, sealed=True, unhealthy_reason=self._container.start_error)
        if self._unfenceable_reason:  # it counts as active, so that no other node starts a second instance
            return ServiceView(ServiceState.PRIMARY, position=FIXED_POSITION, sealed=True, unhealthy_reason=self._unfenceable_reason)
        if self._is_promoted and not is_running and not self._is_everywhere:
            self._is_promoted = False
            if self._has_just_started():
                self._health.record_start_failure(self._clock.now(), "the service exited immediately after starting")
        if self._has_pending_start and not is_running:  # this gets it fenced, which cancels the start job
            return ServiceView(
                ServiceState.CRASHED,
                position=FIXED_POSITION,
                sealed=True,
                sentence="systemd may still have a start job pending for the service",
            )
        if is_running is not self._is_everywhere:  # it exited by itself, or was started from outside
            self._is_ready = False
        is_active = is_running and (not self._is_everywhere or self._is_promoted)
        inactive_state = ServiceState.STANDBY if self._is_ready else ServiceState.DOWN
        state = ServiceState.PRIMARY if is_active else inactive_state
        container_problem = "" if self._container is None else self._container.problem(is_active=is_active)
        unhealthy_reason = self._start_error or container_problem or self._health.problem(self._clock.now(), is_active=is_active)
        return ServiceView(
            state,
            position=FIXED_POSITION,
            sealed=True,  # only an agent that holds the lease activates it
            unhealthy_reason=unhealthy_reason,
            write_refusal=unhealthy_reason if is_active else "",
        )

    @property
    def target(self) -> Target | None:
        return self._target

    def main_pid(self) -> int | None:
        return self._main_pid

    def _require_access(self) -> None:
        """A unit or container is found by its cgroup, which needs no access to its processes."""
        if self.guarded_as is TargetKind.FOLDER:
            require_access(self.owner_uid)

    def _is_child_running(self) -> bool:
        """A service that runs everywhere is never fenced. While this agent's own child runs it, a poll need not scan all processes."""
        return self._is_everywhere and any(child.pid == self._main_pid and child.poll() is None for child in self._children)

    async def _is_running(self, timeout_s: float = 0.0) -> bool:
        if self._target is None or await self._pids(timeout_s):
            return True
        return self._container is not None and self._container.is_running_invisibly

    async def _pids(self, timeout_s: float = 0.0) -> tuple[int, ...]:
        if (target := self._target) is None:
            return ()
        exited = [child for child in self._children if child.poll() is not None]
        known = (*self._known_processes, *with_start_times(tuple(child.pid for child in self._children if child not in exited)))
        pids, has_moved, real_path = await self._disk.read(partial(in_thread, _scan, target, known), timeout_s)
        self._children = [child for child in self._children if child not in exited]
        self.data_dir = self.data_dir and real_path
        if not pids and not self._is_everywhere and target.kind == TargetKind.FOLDER:
            has_daemonised = self._has_just_started() and any(child.returncode == 0 for child in exited)  # it went into the background
            if has_daemonised or has_moved:
                self._mark_unfenceable()
        if not pids and self._is_everywhere:  # it is never fenced, so its parent need not inspect it
            pids = tuple(child.pid for child in self._children if is_hidden(child.pid))
        self._known_processes = () if self._started_at is None else tuple(with_start_times(pids))
        self._main_pid = next(iter(pids), None)
        return pids

    def _mark_unfenceable(self) -> None:
        where = self._section.unit or self._section.directory
        self._unfenceable_reason = (
            f"the service is running outside {where}, or the agent may not inspect it, so fencing cannot find it. Stop it manually, "
            "correct the configuration or grant CAP_SYS_PTRACE, then restart this agent"
        )

    def _has_just_started(self) -> bool:
        return self._started_at is not None and observer_elapsed_s(self._started_at, self._clock.now()) < STARTUP_GRACE_S

    def _has_marker(self) -> bool:
        """Return whether the marker file exists and was written since the last boot."""
        try:
            return self._marker.read_text(encoding="ascii") == boot_id()
        except OSError:
            return False

    # ------------------------------------------------------------------ actions

    async def start(self, guard: Guard) -> None:
        """Put the service on standby. With `runs: everywhere`, this starts it."""
        if self._container is not None:
            await self._container.refresh()
        else:
            self._start_error = await in_thread(start_error_of, self._section, self._target)
        if fault := self._start_error or (self._container.start_error if self._container is not None else ""):
            raise ActionError(fault)
        if not self._has_checked_autostart:  # only a warning: refusing to lead would not keep systemd from starting the unit
            self._has_checked_autostart = True
            if reason := await in_thread(autostart_problem, self._section):
                log.warning("unit.starts_without_lease", reason=reason)
        if self._is_everywhere and not await self._is_running():
            await guard.step("start")
            await self._start(guard)
        self._is_ready = True

    async def stop(self, guard: Guard) -> Position | None:
        """Deactivate the service. With `runs: leader` it is stopped, and killed if that takes too long."""
        await guard.step("stop")
        await self._demote()
        if self._is_everywhere:
            return FIXED_POSITION
        try:
            async with asyncio.timeout(self._section.stop_timeout):
                await self._request_stop()
                async for _ in Polling(None, POLL_S):
                    if not await self._is_running():
                        break
            if self._unfenceable_reason:
                raise ActionError(self._unfenceable_reason)
        except TimeoutError, ActionError:
            await self._kill(self._section.stop_timeout)
            return None
        return FIXED_POSITION

    async def fence(self, guard: Guard) -> None:  # noqa: ARG002 - always permitted, and no step is journaled
        await self._demote()
        if not self._is_everywhere:
            await self._kill(self._section.stop_timeout)

    async def stop_receiving(self, guard: Guard) -> Position:  # noqa: ARG002 - there is nothing to stop
        return FIXED_POSITION

    async def follow(self, leader: str, guard: Guard) -> None:
        """Do nothing, because there is no replication."""

    async def rejoin(self, leader: str, mode: RejoinMode, guard: Guard) -> None:  # noqa: ARG002
        raise ActionError("a service without data cannot be rewound or reinitialised")

    async def promote(
        self, sync_names: tuple[str, ...] | None, promotions: tuple[Promotion, ...], guard: Guard, *, may_start_alone: bool = False
    ) -> None:
        del sync_names, promotions, may_start_alone  # a service has no data
        guard.permit()
        await guard.step("promote")
        if self._is_everywhere:
            self._is_promoted = True
            with contextlib.suppress(ActionError):  # on a full disk, a restarted agent just promotes again
                await self._write_marker(MARKER_TIMEOUT_S)
        else:
            self._started_at = self._clock.now()
            try:
                await self._start(guard)
            except ActionTooLate:
                raise
            except ActionError as error:
                self._health.record_start_failure(self._clock.now(), str(error))
                raise
            self._is_ready = False
            self._is_promoted = True
        try:
            guard.permit()
        except ActionError:
            await self.fence(guard)
            raise

    async def seal(self, guard: Guard) -> None:
        """Do nothing, because the service is always sealed."""

    async def unseal(self, guard: Guard) -> None:
        """Do nothing. This is never called, because the service has no data."""

    async def set_sync_names(self, names: tuple[str, ...], guard: Guard) -> None:
        """Do nothing, because there is no replication."""

    async def close(self) -> None:
        """Stop polling the container. The service keeps running."""
        self._marker_writer.stop()
        if self._container is not None:
            await self._container.close()

    # ------------------------------------------------------------------ processes

    async def _demote(self) -> None:
        self._is_ready = self._is_promoted = False
        self._started_at = None
        if self._is_everywhere:
            await self._remove_marker()

    async def _write_marker(self, timeout_s: float) -> None:
        try:
            await self._marker_writer.run(lambda _: self._marker.write_text(boot_id(), encoding="ascii"), timeout_s)
        except (OSError, JobTimeout) as error:
            raise ActionError(f"cannot write {self._marker}: {getattr(error, 'strerror', 'timed out')}") from None

    async def _remove_marker(self) -> None:
        with contextlib.suppress(OSError, JobTimeout):  # a restarted agent then fences once more than necessary
            await self._marker_writer.run(lambda _: self._marker.unlink(), MARKER_TIMEOUT_S)

    async def _start(self, guard: Guard) -> None:
        """Start the service, and wait until it runs and accepts connections on its port, if it has one. Raises ActionError."""
        section = self._section
        started_at = self._started_at
        credentials = await in_thread(self._credentials)
        guard.permit()
        if section.unit is not None:
            await self._start_unit(section.unit, guard)
        elif self._container is not None:
            await self._container.start(section.start_timeout)
        elif section.start is not None:
            await run_service_command(section.start, section.start_timeout, credentials)
        elif section.program is not None:
            assert section.directory is not None
            log_file = await in_thread(log_of, section.directory)
            arguments = section.program, section.directory, log_file, credentials
            self._children.append(await in_thread(start_program, *arguments, lambda: self._started_at is started_at))
        else:
            raise ActionError("the service is not running, and no way to start it is configured")
        if not await self._wait_until_running():
            await self._stop_unlocated()
            raise ActionError(self._unfenceable_reason or "the service was started but is not running")
        if section.port is not None:
            await wait_for_port("127.0.0.1", section.port, section.start_timeout)
            if not await self._is_running():
                raise ActionError("the service was started but has exited")
        self._health.record_start(self._clock.now())

    async def _start_unit(self, unit: str, guard: Guard) -> None:
        command = ("systemctl", "start", unit)
        if self._is_everywhere:
            await run_service_command(command, self._section.start_timeout, {})
            return
        if not await in_thread(is_systemd_responding, unit):
            raise ActionError("systemd is not responding")  # no start was requested, so none can be pending
        await self._write_marker(self._section.start_timeout)
        try:
            guard.permit()
            await run_service_command(command, self._section.start_timeout, {})
        except BaseException:  # this includes cancellation by a fence
            self._has_pending_start = True
            raise
        await self._clear_pending_start()

    async def _stop_unit(self, unit: str) -> None:
        """Stop the unit, which also cancels a pending start job."""
        try:
            await run_service_command(("systemctl", "stop", unit), self._section.stop_timeout, {})
        except ActionError:
            # A user who may not stop it could not start it either.
            if not self._has_pending_start or await in_thread(has_pending_start, unit):
                raise
        await self._clear_pending_start()

    async def _clear_pending_start(self) -> None:
        self._has_pending_start = False
        await self._remove_marker()

    async def _wait_until_running(self) -> bool:
        """Return whether its processes are found. Those that a command or systemd started may need a moment to appear."""
        is_started_indirectly = self._section.start is not None or self._section.unit is not None
        return await Polling(APPEAR_TIMEOUT_S if is_started_indirectly else 0, POLL_S).until(self._is_running)

    async def _stop_unlocated(self) -> None:
        """Stop a service that was started, but whose processes are not in the directory or cgroup where fencing looks for them.

        For such a service, finding no process does not prove that it has stopped.
        """
        if self._is_everywhere or self._container is not None:  # for a container, Docker and the kernel agree that it exited
            return
        try:
            await self._request_stop()
        except ActionError:
            self._mark_unfenceable()
        if self._section.start is not None:  # systemd knows what it stops, and a program is our child, but a command cannot be trusted
            self._mark_unfenceable()

    async def _request_stop(self) -> None:
        section = self._section
        if section.unit is not None:
            await self._stop_unit(section.unit)
        elif self._container is not None:
            await self._container.stop(section.stop_timeout)
        elif section.stop is not None:
            await run_service_command(section.stop, section.stop_timeout, await in_thread(self._credentials))
        else:  # an earlier agent process may have started it
            await in_thread(terminate, await self._pids() or tuple(child.pid for child in self._children))

    async def _kill(self, timeout_s: float) -> None:
        """Kill the service's processes until none is left. Raises ActionError if any remain after `timeout_s`."""
        if self._target is None:
            return
        empty_scans = attempts = 0
        try:
            self._require_access()
            async with asyncio.timeout(timeout_s):
                while empty_scans < EMPTY_SCANS_REQUIRED:
                    empty_scans = 0 if await in_thread(kill_target, self._target) else empty_scans + 1
                    attempts += 1
                    if attempts == KILLS_BEFORE_DOCKER and self._container is not None:
                        with contextlib.suppress(ActionError):
                            await self._container.engine.kill(self._container.name)
                    await asyncio.sleep(POLL_S / 5)
        except TimeoutError:
            remaining = ", ".join(map(str, await self._pids()))
            raise ActionError(f"processes of the service are still running after SIGKILL: {remaining}") from None
        except OSError as error:
            await asyncio.sleep(FAILED_FENCE_DELAY_S)
            raise ActionError(f"cannot kill the processes of the service: {error.strerror}") from None
        await self._pids()
        try:
            if self._container is not None:
                await self._container.complete_kill()
            if self._has_pending_start:
                await kill_during(self._target, self._request_stop())
                await self._kill(timeout_s)  # kill whatever systemd had started by then
            if self._unfenceable_reason:
                raise ActionError(self._unfenceable_reason)
        except ActionError:
            await asyncio.sleep(FAILED_FENCE_DELAY_S)
            raise

    def _credentials(self) -> Credentials:
        return privileges_for(self._section.os_user)


def _scan(target: Target, known: tuple[tuple[int, int], ...]) -> tuple[tuple[int, ...], bool, Path]:
    """Return the target's processes, whether there is none although a known one still runs, and the target's real path."""
    pids = pids_of(target)
    return pids, not pids and any(map(is_running_elsewhere, known)), Path(os.path.realpath(target.data_dir))


def terminate(pids: tuple[int, ...]) -> None:
    """Send SIGTERM to the first process. The others are its children."""
    for pid in pids[:1]:
        try:
            os.kill(pid, 15)
        except ProcessLookupError:
            return


def with_start_times(pids: tuple[int, ...]) -> Iterator[tuple[int, int]]:
    """Yield the pid and start time of each process that still exists."""
    for pid in pids:
        with contextlib.suppress(OSError):
            yield pid, start_ticks(pid)


def is_running_elsewhere(process: tuple[int, int]) -> bool:
    """Return whether this process, which is hidden or has left the service's directory, is still running. An exiting process is not."""
    pid, ticks = process
    try:
        return (is_hidden(pid) or bool(inspect(pid, "cwd", os.readlink))) and start_ticks(pid) == ticks
    except OSError:
        return False


def plain_service(configuration: Configuration, group: str, node: str) -> ServiceAdapter:
    """Build the adapter of the instance that `node` runs for `group`."""
    section = service_of(configuration.groups[group], node)
    directory = configuration.state_dir / node
    budget_s = configuration.groups[group].lease.fence_budget
    container = container_of(section, directory / f"{group}.cgroup", budget_s)
    target = target_of(section, budget_s) if container is None else container.target
    return ServiceAdapter(section, target, directory / f"{group}.leads", SystemClock(), container)
