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
"""So long the engine may take for an answer."""
LOOK_S = 0.1
"""So long a look at the service waits for it; then the engine's last word stands."""
ROOT = 0
"""A container's processes count as root's: not everybody may kill them."""
NO_POLICY = frozenset({"", "no"})
UNUSABLE = frozenset({ContainerState.DEAD, ContainerState.REMOVING})


class ServiceContainer:
    """One container, by name. `link` is the symbolic link to its control group; `is_alone` means that it runs only on the leader."""

    def __init__(self, name: str, engine: DockerEngine, link: Path, fence_budget_s: float, *, is_alone: bool) -> None:
        self.name = name
        self.engine = engine
        self.place = Target(str(link), ROOT, fence_budget_s, kind=Kind.CGROUP.value)
        self._link = link
        self._is_alone = is_alone
        self._asking: asyncio.Task[None] | None = None
        self._seen: Container | None = None
        """The engine's last word; None: it has said nothing in this life."""
        self._silence = ""
        """Why it says nothing now."""
        self._usurper = ""
        """Why two containers count as this service."""
        self._elsewhere = ""
        """Why the kernel does not show its processes here. Only a new agent forgets that."""
        self._shown = ""
        """The identity of the last container whose processes the kernel has shown here: without any, that one has ended."""

    # ------------------------------------------------------------------ facts

    @property
    def is_known(self) -> bool:
        """Whether the engine has said in this life which container has this name: before that an empty place proves nothing."""
        return self._seen is not None

    @property
    def runs_unseen(self) -> bool:
        """Whether it runs by the engine's word alone."""
        return bool(self._elsewhere) and self._seen is not None and self._seen.has_processes

    @property
    def fault(self) -> str:
        """Why this node must not start it, and what to do, by the engine's last word; empty: it may."""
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
        """Why another member had better lead; empty: nothing. Without Docker what runs goes on running, and nothing can be started."""
        if self._seen is not None and self._seen.state is ContainerState.PAUSED:
            return f"container {self.name} is paused. To resume it, run: docker unpause {self.name}"
        if is_active and self._seen is None:
            return self._usurper
        return self._usurper or self.fault or ("" if is_active else self._silence)

    async def look(self) -> None:
        """Ask the engine, and wait a moment for its answer."""
        if self._asking is None or self._asking.done():
            self._asking = asyncio.create_task(self._ask())
        await asyncio.wait({self._asking}, timeout=LOOK_S)

    async def _ask(self) -> None:
        with contextlib.suppress(ActionError):
            await self.ask()

    async def ask(self) -> None:
        """Have the engine's word of this moment, and the link point to where the container's processes are. Raises ActionError."""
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
        """Ask no more."""
        if self._asking is not None:
            self._asking.cancel()
            await asyncio.wait({self._asking})

    # ------------------------------------------------------------------ changes

    async def start(self, timeout_s: float) -> None:
        """Start it where a fence will find it. Raises ActionError."""
        await self.ask()
        if self.fault:
            raise ActionError(self.fault)
        if self._has_ended_unnoticed():
            await self.engine.stop(self.name, timeout_s)  # it returns when the engine has heard of the end; before that it starts nothing
        await self.engine.start(self.name, timeout_s)
        await self.ask()
        if self.fault:  # only now it shows where its processes are
            await self.engine.kill(self.name)
            raise ActionError(self.fault)

    async def stop(self, grace_s: float) -> None:
        """Its own stop signal, and SIGKILL after `grace_s`. Raises ActionError."""
        await self.engine.stop(self.name, grace_s)
        await self.ask()

    async def settle_kill(self) -> None:
        """After the kernel has killed what it found: what only the engine can end. Raises ActionError when it does not say so.

        That is one whose processes do not show here, and one that the engine would start again.
        """
        seen = self._seen
        if seen is not None and seen.restart_policy in NO_POLICY and not self._elsewhere:
            return
        await strike_during(self.place, self.engine.kill(self.name))  # Docker spares, and waits for, what it is just starting again
        await self.ask()
        if self.runs_unseen:
            raise ActionError(f"Docker reports that {self.name} is still running")

    # ------------------------------------------------------------------ its place

    async def _follow(self, seen: Container) -> None:
        """Have the link point to the container's group; one that still holds processes of another container is not let go."""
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
        """Whether the engine's last word names a process that is gone: it hears of an end later than the kernel."""
        seen = self._seen
        return seen is not None and seen.has_processes and seen.identity == self._shown and not pids_of(self.place)

    async def _still_runs(self, seen: Container) -> bool:
        """Whether it is the same process still: one that has just ended shows nowhere, either."""
        return (await self.engine.look(self.name)).pid == seen.pid


def container_of(section: Section, link: Path, fence_budget_s: float) -> ServiceContainer | None:
    """The container that a service runs in, as configured; None: in none."""
    if section.container is None:
        return None
    engine = DockerEngine(section.docker_host, ANSWER_S)
    return ServiceContainer(section.container, engine, link, fence_budget_s, is_alone=section.runs == "leader")


def group_of_process(pid: int, identity: str, proc: Path = Path("/proc")) -> Path | None:
    """The control group of a container's first process; None: this host's process of that number is not the container's."""
    try:
        lines = (proc / str(pid) / "cgroup").read_text(encoding="utf-8").splitlines()
    except OSError:
        return None
    path = next((line.removeprefix("0::/") for line in lines if line.startswith("0::/")), "")
    return cgroup_root(MOUNTS) / path if identity in path and not path.startswith("..") else None


def usual_group(seen: Container, *, has_systemd: bool) -> Path:
    """Where Docker will put one that does not run: needed for the moment between its start and the first look at it."""
    root = cgroup_root(MOUNTS)
    parent = seen.cgroup_parent
    if not has_systemd:
        return root / (parent.strip("/") or "docker") / seen.identity
    return slice_folder(root, parent or "system.slice") / f"docker-{seen.identity}.scope"
