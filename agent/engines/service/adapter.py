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
from pathlib import Path

import structlog

from actions.base import ActionError, Guard
from actions.program import Rights
from actions.program_service import begin, rights_of, tell, until_open
from agent.configuration.engine_section import service_of
from agent.configuration.instances import Service as Section
from agent.configuration.model import Configuration
from agent.decision.command import RejoinMode
from agent.decision.lease import Position, Promotion
from agent.decision.view import ServiceState, ServiceView
from agent.engines.instances import log_of
from agent.engines.service.container import ServiceContainer, container_of
from agent.engines.service.health import YOUNG_S, Health
from agent.engines.service.place import autostart_of, fault_of, is_known, may_come, place_of, strike_during
from agent.engines.service.rules import NOWHERE
from agent.toolkit.clock import Clock, SystemClock
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.machine import boot_id
from agent.watchdog.deadline import Kind, Target
from agent.watchdog.places import pids_of, strike_place
from agent.watchdog.process import start_ticks
from checks.base import Status

log = structlog.get_logger()

POLL_S = 0.01
APPEARS_S = 1.0
"""How long the processes may take to appear in their directory or cgroup, after a start command or systemd has returned."""
VAIN_S = 0.5
"""The minimum duration of a failed fence, because it is retried at once."""
STUCK_BLOWS = 50
"""After this many failed kill attempts (0.1 s), Docker is asked to kill the container. SIGKILL may not wake a paused one."""
LOOKS = 3
"""This many consecutive empty scans prove that no process is left. One scan may miss a child whose parent was just exiting."""


class ServiceAdapter:
    """Controls the local instance. `target` identifies its processes; if it is None, only the health checks determine its state.

    `container` is the container that it runs in, if any.
    """

    def __init__(self, section: Section, place: Target | None, mark: Path, clock: Clock, container: ServiceContainer | None = None) -> None:
        self._section = section
        self._container = container
        self._place = place
        self._mark = mark
        self._clock = clock
        self._is_everywhere = section.runs == "everywhere"
        is_killed = place is not None and not self._is_everywhere
        self.data_dir = Path(place.data_dir) if place is not None and is_killed else None
        self.guarded_as = Kind(place.kind) if place is not None and is_killed else Kind.ADDRESSES
        self.owner_uid = os.getuid() if place is None else place.uid
        self._is_ready = False
        """Whether `start` has put it on standby, and nothing has happened to it since."""
        self._is_led: bool | None = None
        """Whether this node was promoted, or None if this agent process does not know.

        With `runs: everywhere` the marker file then decides.
        """
        self._may_come = section.unit is not None and not self._is_everywhere and self._is_marked()
        """Whether systemd may still start it, because a start failed or an earlier agent process did not see it finish."""
        self._fault = ""
        """Why this node must not run the service, according to the last `start`."""
        self._has_checked_autostart = section.unit is None
        self._astray = ""
        """Why fencing cannot be confirmed: the service may be running where no fence finds it. Only an agent restart clears this."""
        self._begun: Instant | None = None
        """When it was last started for a promotion, or None if it has been stopped or fenced since."""
        self._seen: tuple[tuple[int, int], ...] = ()
        """Its processes (pid, start time) at the last poll since that start."""
        self._children: list[subprocess.Popen[bytes]] = []
        """The children that this agent process has started and not reaped. The last one may be running."""
        only_there = not self._is_everywhere
        self._health = Health(section.health, only_there, section.start_timeout, section.rest, section.failover_after)

    # ------------------------------------------------------------------ status

    def hear(self, check: str, status: Status, sentence: str) -> bool:
        """Record the status of a check. Return whether the check concerns this service."""
        return self._health.hear(check, status, sentence)

    async def read(self, timeout_s: float) -> ServiceView:  # noqa: ARG002 - the service is not queried
        if self._container is not None:
            await self._container.look()
        runs = self._runs()
        if self._container is not None and not self._container.is_known and not runs:
            return ServiceView(ServiceState.UNKNOWN, position=NOWHERE, sealed=True, unwell=self._container.fault)
        if self._astray:  # it counts as active, so that no other node starts a second instance
            return ServiceView(ServiceState.PRIMARY, position=NOWHERE, sealed=True, unwell=self._astray)
        if self._is_led and not runs and not self._is_everywhere:
            self._is_led = False
            if self._is_young():
                self._health.failed(self._clock.now(), "the service exited immediately after starting")
        if self._may_come and not runs:  # this gets it fenced, which cancels the start job
            return ServiceView(
                ServiceState.CRASHED, position=NOWHERE, sealed=True, sentence="systemd may still have a start job pending for the service"
            )
        if runs is not self._is_everywhere:  # it exited by itself, or was started from outside
            self._is_ready = False
        is_active = runs and (not self._is_everywhere or self._leads())
        inactive_state = ServiceState.STANDBY if self._is_ready else ServiceState.DOWN
        state = ServiceState.PRIMARY if is_active else inactive_state
        container = "" if self._container is None else self._container.unwell(is_active=is_active)
        unwell = self._fault or container or self._health.unwell(self._clock.now(), is_active=is_active)
        return ServiceView(
            state,
            position=NOWHERE,
            sealed=True,  # only an agent that holds the lease activates it
            unwell=unwell,
            refuses_writes=unwell if is_active else "",
        )

    @property
    def target(self) -> Target | None:
        return self._place

    def main_pid(self) -> int | None:
        return next(iter(self._pids()), None)

    def _runs(self) -> bool:
        return self._place is None or bool(self._pids()) or (self._container is not None and self._container.runs_unseen)

    def _pids(self) -> tuple[int, ...]:
        ended = [child for child in self._children if child.poll() is not None]
        self._children = [child for child in self._children if child not in ended]
        pids = () if self._place is None else pids_of(self._place)
        if not pids and not self._is_everywhere and self._place is not None and self._place.kind == Kind.FOLDER:
            known = (*self._seen, *named(tuple(child.pid for child in self._children)))
            left_well = self._is_young() and any(child.returncode == 0 for child in ended)  # it went into the background
            if left_well or any(map(lives_elsewhere, known)):
                self._lose()
        self._seen = () if self._begun is None else tuple(named(pids))
        return pids

    def _lose(self) -> None:
        where = self._section.unit or self._section.directory
        self._astray = (
            f"the service is running outside {where}, where fencing cannot find it. Stop it manually, correct the configuration, "
            "then restart this agent"
        )

    def _is_young(self) -> bool:
        return self._begun is not None and observer_elapsed_s(self._begun, self._clock.now()) < YOUNG_S

    def _leads(self) -> bool:
        if self._is_led is None:
            self._is_led = self._is_marked()
        return self._is_led

    def _is_marked(self) -> bool:
        """Return whether the marker file exists and was written since the last boot."""
        try:
            return self._mark.read_text(encoding="ascii") == boot_id()
        except OSError:
            return False

    # ------------------------------------------------------------------ actions

    async def start(self, guard: Guard) -> None:
        """Put the service on standby. With `runs: everywhere`, this starts it."""
        if self._container is not None:
            await self._container.ask()
        else:
            self._fault = await asyncio.to_thread(fault_of, self._section, self._place)
        if fault := self._fault or (self._container.fault if self._container is not None else ""):
            raise ActionError(fault)
        if not self._has_checked_autostart:  # only a warning: refusing to lead would not keep systemd from starting the unit
            self._has_checked_autostart = True
            if reason := await asyncio.to_thread(autostart_of, self._section):
                log.warning("unit.starts_without_lease", reason=reason)
        if self._is_everywhere and not self._runs():
            await guard.step("start")
            await self._start()
        self._is_ready = True

    async def stop(self, guard: Guard) -> Position | None:
        """Deactivate the service. With `runs: leader` it is stopped, and killed if that takes too long."""
        await guard.step("stop")
        self._forget()
        if self._is_everywhere:
            return NOWHERE
        try:
            async with asyncio.timeout(self._section.stop_timeout):
                await self._ask_to_end()
                while self._runs():  # noqa: ASYNC110 - there is no event to wait for
                    await asyncio.sleep(POLL_S)
            if self._astray:
                raise ActionError(self._astray)
        except (TimeoutError, ActionError):
            await self._kill(self._section.stop_timeout)
            return None
        return NOWHERE

    async def fence(self, guard: Guard) -> None:  # noqa: ARG002 - always permitted, and no step is journaled
        self._forget()
        if not self._is_everywhere:
            await self._kill(self._section.stop_timeout)

    async def stop_receiving(self, guard: Guard) -> Position:  # noqa: ARG002 - there is nothing to stop
        return NOWHERE

    async def follow(self, leader: str, guard: Guard) -> None:
        """Do nothing, because there is no replication."""

    async def rejoin(self, leader: str, mode: RejoinMode, guard: Guard) -> None:  # noqa: ARG002
        raise ActionError("a service without data cannot be rewound or reinitialised")

    async def promote(self, sync_names: tuple[str, ...] | None, known: tuple[Promotion, ...], guard: Guard) -> None:  # noqa: ARG002
        guard.permit()
        await guard.step("promote")
        if self._is_everywhere:
            self._is_led = True
            with contextlib.suppress(OSError):  # on a full disk, a restarted agent just promotes again
                self._mark.write_text(boot_id(), encoding="ascii")
        else:
            self._begun = self._clock.now()
            try:
                await self._start()
            except ActionError as error:
                self._health.failed(self._clock.now(), str(error))
                raise
            self._is_ready = False
            self._is_led = True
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
        if self._container is not None:
            await self._container.close()

    # ------------------------------------------------------------------ processes

    def _forget(self) -> None:
        self._is_ready = self._is_led = False
        self._begun = None
        if not self._may_come:
            self._unmark()

    def _unmark(self) -> None:
        with contextlib.suppress(OSError):  # a restarted agent then fences once more than necessary
            self._mark.unlink(missing_ok=True)

    async def _start(self) -> None:
        """Start the service, and wait until it runs and accepts connections on its port, if it has one. Raises ActionError."""
        section = self._section
        rights = self._rights()
        if section.unit is not None:
            await self._start_unit(section.unit)
        elif self._container is not None:
            await self._container.start(section.start_timeout)
        elif section.start is not None:
            await tell(section.start, section.start_timeout, rights)
        elif section.program is not None:
            assert section.directory is not None
            log_file = log_of(section.directory)
            self._children.append(await asyncio.to_thread(begin, section.program, section.directory, log_file, rights))
        else:
            raise ActionError("the service is not running, and no way to start it is configured")
        if not await self._appears():
            await self._end_unseen()
            raise ActionError(self._astray or "the service was started but is not running")
        if section.port is not None:
            await until_open("127.0.0.1", section.port, section.start_timeout)
            if not self._runs():
                raise ActionError("the service was started but has exited")
        self._health.started(self._clock.now())

    async def _start_unit(self, unit: str) -> None:
        command = ("systemctl", "start", unit)
        if self._is_everywhere:
            await tell(command, self._section.start_timeout, {})
            return
        if not await asyncio.to_thread(is_known, unit):
            raise ActionError("systemd is not responding")  # no start was requested, so none can be pending
        try:
            self._mark.write_text(boot_id(), encoding="ascii")
        except OSError as error:
            raise ActionError(f"cannot write {self._mark}: {error.strerror}") from None
        try:
            await tell(command, self._section.start_timeout, {})
        except BaseException:  # this includes cancellation by a fence
            self._may_come = True
            raise
        self._settle()

    async def _stop_unit(self, unit: str) -> None:
        """Stop the unit, which also cancels a pending start job."""
        try:
            await tell(("systemctl", "stop", unit), self._section.stop_timeout, {})
        except ActionError:
            if not self._may_come or await asyncio.to_thread(may_come, unit):  # a user who may not stop it could not start it either
                raise
        self._settle()

    def _settle(self) -> None:
        self._may_come = False
        self._unmark()

    async def _appears(self) -> bool:
        """Return whether its processes are found. Those that a command or systemd started may need a moment to appear."""
        is_begun_by_others = self._section.start is not None or self._section.unit is not None
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(APPEARS_S if is_begun_by_others else 0):
                while not self._runs():  # noqa: ASYNC110 - there is no event to wait for
                    await asyncio.sleep(POLL_S)
        return self._runs()

    async def _end_unseen(self) -> None:
        """Stop a service that was started but is not where a fence would find it. Finding no process then proves nothing."""
        if self._is_everywhere or self._container is not None:  # for a container, Docker and the kernel agree that it exited
            return
        try:
            await self._ask_to_end()
        except ActionError:
            self._lose()
        if self._section.start is not None:  # systemd knows what it stops, and a program is our child, but a command cannot be trusted
            self._lose()

    async def _ask_to_end(self) -> None:
        section = self._section
        if section.unit is not None:
            await self._stop_unit(section.unit)
        elif self._container is not None:
            await self._container.stop(section.stop_timeout)
        elif section.stop is not None:
            await tell(section.stop, section.stop_timeout, self._rights())
        else:  # an earlier agent process may have started it
            await asyncio.to_thread(terminate, self._pids() or tuple(child.pid for child in self._children))

    async def _kill(self, within_s: float) -> None:
        """Kill the service's processes until none is left. Raises ActionError if any remain after `timeout_s`."""
        if self._place is None:
            return
        clean = blows = 0
        try:
            async with asyncio.timeout(within_s):
                while clean < LOOKS:
                    clean = 0 if strike_place(self._place) else clean + 1
                    blows += 1
                    if blows == STUCK_BLOWS and self._container is not None:
                        with contextlib.suppress(ActionError):
                            await self._container.engine.kill(self._container.name)
                    await asyncio.sleep(POLL_S / 5)
        except TimeoutError:
            raise ActionError(f"processes of the service are still running after SIGKILL: {', '.join(map(str, self._pids()))}") from None
        except OSError as error:
            await asyncio.sleep(VAIN_S)
            raise ActionError(f"cannot kill the processes of the service: {error.strerror}") from None
        self._pids()
        try:
            if self._container is not None:
                await self._container.settle_kill()
            if self._may_come:
                await strike_during(self._place, self._ask_to_end())
                await self._kill(within_s)  # kill whatever systemd had started by then
            if self._astray:
                raise ActionError(self._astray)
        except ActionError:
            await asyncio.sleep(VAIN_S)
            raise

    def _rights(self) -> Rights:
        return rights_of(self._section.os_user)


def terminate(pids: tuple[int, ...]) -> None:
    """Send SIGTERM to the first process. The others are its children."""
    for pid in pids[:1]:
        try:
            os.kill(pid, 15)
        except ProcessLookupError:
            return


def named(pids: tuple[int, ...]) -> Iterator[tuple[int, int]]:
    """Yield the pid and start time of each process that still exists."""
    for pid in pids:
        with contextlib.suppress(OSError):
            yield pid, start_ticks(pid)


def lives_elsewhere(process: tuple[int, int]) -> bool:
    """Return whether this process, which has left the service's directory, is still running. An exiting process is not."""
    pid, ticks = process
    try:
        return bool(Path(f"/proc/{pid}/cwd").readlink()) and start_ticks(pid) == ticks
    except OSError:
        return False


def plain_service(configuration: Configuration, group: str, node: str) -> ServiceAdapter:
    """Build the adapter of the instance that `node` runs for `group`."""
    section = service_of(configuration.groups[group], node)
    folder = configuration.state_dir / node
    budget_s = configuration.groups[group].lease.fence_budget
    container = container_of(section, folder / f"{group}.cgroup", budget_s)
    place = place_of(section, budget_s) if container is None else container.place
    return ServiceAdapter(section, place, folder / f"{group}.leads", SystemClock(), container)
