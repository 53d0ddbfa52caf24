"""A plain service in a Docker container: its state according to Docker, and its processes according to this host's kernel.

The container's control group shows whether it is running, so it can be observed and killed without Docker. A symbolic link, registered once
with the watchdog, points to that group; a recreated container gets a new group, and the link is updated. Docker is queried concurrently
with each poll, and a hung daemon is never waited for.
"""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path

from actions.base import ActionError
from actions.docker_engine import Container, ContainerState, DockerEngine
from agent.configuration.instances import Service as Section
from agent.engines.service.place import MOUNTS, cgroup_root, slice_folder, strike_during
from agent.watchdog.deadline import Kind, Target
from agent.watchdog.places import may_kill, pids_of

ANSWER_S = 2.0
"""The deadline of a request to Docker."""
LOOK_S = 0.1
"""How long a poll of the service waits for Docker. After that, Docker's last reply is used."""
ROOT = 0
"""A container's processes are treated as root's, so killing them needs privileges."""
NO_POLICY = frozenset({"", "no"})
UNUSABLE = frozenset({ContainerState.DEAD, ContainerState.REMOVING})


class ServiceContainer:
    """One container, by name. `link` is the symbolic link to its control group."""

    def __init__(self, name: str, engine: DockerEngine, link: Path, fence_budget_s: float, *, is_alone: bool) -> None:
        self.name = name
        self.engine = engine
        self.place = Target(str(link), ROOT, fence_budget_s, kind=Kind.CGROUP.value)
        self._link = link
        self._is_alone = is_alone
        self._asking: asyncio.Task[None] | None = None
        self._seen: Container | None = None
        """Docker's last reply, or None if this agent process has received none."""
        self._silence = ""
        """Why the last request to Docker failed, or "" if it succeeded."""
        self._usurper = ""
        """The message if two containers count as this service."""
        self._elsewhere = ""
        """Why the container's processes are not visible on this host. Only an agent restart clears this."""
        self._shown = ""
        """The ID of the last container whose processes were visible here. If none is left, that container has exited."""

    # ------------------------------------------------------------------ status

    @property
    def is_known(self) -> bool:
        """Whether Docker has reported which container has this name. Until then, an empty control group proves nothing."""
        return self._seen is not None

    @property
    def runs_unseen(self) -> bool:
        """Whether Docker reports it as running although its processes are not visible here."""
        return bool(self._elsewhere) and self._seen is not None and self._seen.has_processes

    @property
    def fault(self) -> str:
        """Why this node must not start the container and what to do about it, according to Docker's last reply. Empty if it may."""
        name = self.name
        seen = self._seen
        if seen is None:
            return self._silence
        if seen.state is ContainerState.MISSING:
            return f"container {name} does not exist. Create it without starting it"
        if seen.state in UNUSABLE:
            return f"container {name} is {seen.state}. Remove it and create it again"
        if not self._is_alone:
            return ""
        if seen.restart_policy not in NO_POLICY:
            cause = f"container {name} has restart policy {seen.restart_policy}, so Docker would restart it after fencing"
            return f"{cause}. Run: docker update --restart=no {name}"
        if seen.is_removed_at_end:
            return f"container {name} was created with --rm, so it would be removed when it first stops. Create it again without --rm"
        if self._elsewhere:
            return self._elsewhere
        if not may_kill(self.place):
            return f"container {name} cannot be fenced. Give the agent and the watchdog CAP_KILL, or run them as root"
        return ""

    def unwell(self, *, is_active: bool) -> str:
        """Return why another member should lead, or "". Without Docker a running container keeps running, but none can be started."""
        if self._seen is not None and self._seen.state is ContainerState.PAUSED:
            return f"container {self.name} is paused. To resume it, run: docker unpause {self.name}"
        if is_active and self._seen is None:
            return self._usurper
        return self._usurper or self.fault or ("" if is_active else self._silence)

    async def look(self) -> None:
        """Start a refresh in the background, and wait briefly for it."""
        if self._asking is None or self._asking.done():
            self._asking = asyncio.create_task(self._ask())
        await asyncio.wait({self._asking}, timeout=LOOK_S)

    async def _ask(self) -> None:
        with contextlib.suppress(ActionError):
            await self.ask()

    async def ask(self) -> None:
        """Inspect the container now, and point the link to its control group. Raises ActionError."""
        try:
            seen = await self.engine.look(self.name)
            if seen.state is not ContainerState.MISSING:
                await self._follow(seen)
        except ActionError as error:
            self._silence = str(error)
            raise
        except OSError as error:
            self._silence = f"cannot update {self._link}: {error.strerror}"
            raise ActionError(self._silence) from None
        self._seen = seen
        self._silence = ""

    async def close(self) -> None:
        """Cancel a refresh that is in progress."""
        if self._asking is not None:
            self._asking.cancel()
            await asyncio.wait({self._asking})

    # ------------------------------------------------------------------ actions

    async def start(self, timeout_s: float) -> None:
        """Start the container, and verify that a fence can find its processes. Raises ActionError."""
        await self.ask()
        if self.fault:
            raise ActionError(self.fault)
        if self._has_ended_unnoticed():
            await self.engine.stop(self.name, timeout_s)  # waits until Docker notices the exit; it starts nothing before that
        await self.engine.start(self.name, timeout_s)
        await self.ask()
        if self.fault:  # only now is it known where its processes are
            await self.engine.kill(self.name)
            raise ActionError(self.fault)

    async def stop(self, grace_s: float) -> None:
        """Stop the container with its stop signal, and with SIGKILL after `grace_s`. Raises ActionError."""
        await self.engine.stop(self.name, grace_s)
        await self.ask()

    async def settle_kill(self) -> None:
        """Have Docker kill the container if killing its visible processes was not enough. Raises ActionError unless Docker confirms it.

        This applies to a container whose processes are not visible here, and to one that Docker would restart.
        """
        seen = self._seen
        if seen is not None and seen.restart_policy in NO_POLICY and not self._elsewhere:
            return
        await strike_during(self.place, self.engine.kill(self.name))  # Docker waits for a container that it is restarting
        await self.ask()
        if self.runs_unseen:
            raise ActionError(f"Docker reports that {self.name} is still running")

    # ------------------------------------------------------------------ control group

    async def _follow(self, seen: Container) -> None:
        """Point the link to the container's control group, unless the current one still has processes of another container."""
        here = self._link.readlink() if self._link.is_symlink() else None
        wanted = group_of_process(seen.pid, seen.identity) if seen.has_processes else None
        if wanted is not None:
            self._shown = seen.identity
        elif seen.has_processes and seen.identity != self._shown and await self._still_runs(seen):
            self._elsewhere = (
                f"the watchdog cannot fence container {self.name} because its processes are not visible here (Docker is on "
                "another host, or the agent has its own cgroup namespace). Run the agent, the watchdog and Docker on one host"
            )
        if wanted is None and here is not None and seen.identity in str(here):
            return
        if wanted is None:
            wanted = usual_group(seen, has_systemd=await self.engine.has_systemd_cgroups())
        self._usurper = ""
        if wanted != here and pids_of(self.place):
            self._usurper = f"a new container is named {self.name}, but the previous one is still running. Stop one of them"
        elif wanted != here:
            fresh = self._link.with_name(f"{self._link.name}.new")
            fresh.unlink(missing_ok=True)
            fresh.symlink_to(wanted)
            fresh.replace(self._link)

    def _has_ended_unnoticed(self) -> bool:
        """Return whether Docker's last reply names a process that is gone. Docker learns of an exit later than the kernel."""
        seen = self._seen
        return seen is not None and seen.has_processes and seen.identity == self._shown and not pids_of(self.place)

    async def _still_runs(self, seen: Container) -> bool:
        """Return whether Docker still reports the same process. One that has just exited is not visible either."""
        return (await self.engine.look(self.name)).pid == seen.pid


def container_of(section: Section, link: Path, fence_budget_s: float) -> ServiceContainer | None:
    """Return the container that the service is configured to run in, or None if there is none."""
    if section.container is None:
        return None
    engine = DockerEngine(section.docker_host, ANSWER_S)
    return ServiceContainer(section.container, engine, link, fence_budget_s, is_alone=section.runs == "leader")


def group_of_process(pid: int, identity: str, proc: Path = Path("/proc")) -> Path | None:
    """Return the control group of a container's main process, or None if this host's process with that pid is not the container's."""
    try:
        lines = (proc / str(pid) / "cgroup").read_text(encoding="utf-8").splitlines()
    except OSError:
        return None
    path = next((line.removeprefix("0::/") for line in lines if line.startswith("0::/")), "")
    return cgroup_root(MOUNTS) / path if identity in path and not path.startswith("..") else None


def usual_group(seen: Container, *, has_systemd: bool) -> Path:
    """Return the control group that Docker will use for a stopped container. It covers the time from its start to the next poll."""
    root = cgroup_root(MOUNTS)
    parent = seen.cgroup_parent
    if not has_systemd:
        return root / (parent.strip("/") or "docker") / seen.identity
    return slice_folder(root, parent or "system.slice") / f"docker-{seen.identity}.scope"
