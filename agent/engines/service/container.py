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
from actions.docker_engine import DockerEngine
from agent.configuration.sections.instances import Service as Section
from agent.engines.service.processes import MOUNTS, cgroup_root, kill_during, slice_directory
from agent.toolkit.background_import import import_in_thread
from agent.toolkit.clients.docker_client import SDK_MODULE, Container, ContainerState
from agent.toolkit.threads import in_thread, lock_of
from agent.toolkit.waiting import cancel_and_wait
from agent.watchdog.deadline import Target, TargetKind
from agent.watchdog.targets import can_kill, pids_of

DOCKER_TIMEOUT_S = 2.0
"""The deadline of a request to Docker."""
POLL_WAIT_S = 0.1
"""How long a poll of the service waits for Docker. After that, Docker's last reply is used."""
ROOT_UID = 0
"""A container's processes are treated as root's, so killing them needs privileges."""
NO_POLICY = frozenset({"", "no"})
UNUSABLE = frozenset({ContainerState.DEAD, ContainerState.REMOVING})


class ServiceContainer:
    """One container, by name. `link` is the symbolic link to its control group."""

    def __init__(self, name: str, engine: DockerEngine, link: Path, fence_budget_s: float, *, is_leader_only: bool) -> None:
        self.name = name
        self.engine = engine
        self.target = Target(str(link), ROOT_UID, fence_budget_s, kind=TargetKind.CGROUP.value)
        self._link = link
        self._is_leader_only = is_leader_only
        self._refresh_task: asyncio.Task[None] | None = None
        self._last_inspected: Container | None = None
        """Docker's last reply, or None if this agent process has received none."""
        self._docker_error = ""
        """Why the last request to Docker failed, or "" if it succeeded."""
        self._conflict = ""
        """The message if two containers count as this service."""
        self._invisible_reason = ""
        """Why the container's processes are not visible on this host. Only an agent restart clears this."""
        self._last_visible_id = ""
        """The ID of the last container whose processes were visible here. If none is left, that container has exited."""

    # ------------------------------------------------------------------ status

    @property
    def is_known(self) -> bool:
        """Whether Docker has reported which container has this name. Until then, an empty control group proves nothing."""
        return self._last_inspected is not None

    @property
    def is_running_invisibly(self) -> bool:
        """Whether Docker reports the container as running although its processes are not visible to the agent."""
        return bool(self._invisible_reason) and self._last_inspected is not None and self._last_inspected.has_processes

    @property
    def start_error(self) -> str:
        """Why this node must not start the container and what to do about it, or "" if it may start it.

        This is based on Docker's last reply.
        """
        name = self.name
        container = self._last_inspected
        if container is None:
            return self._docker_error
        if container.state is ContainerState.MISSING:
            return f"container {name} does not exist. Create it without starting it"
        if container.state in UNUSABLE:
            return f"container {name} is {container.state}. Remove it and create it again"
        if not self._is_leader_only:
            return ""
        if container.restart_policy not in NO_POLICY:
            cause = f"container {name} has restart policy {container.restart_policy}, so Docker would restart it after fencing"
            return f"{cause}. Run: docker update --restart=no {name}"
        if container.is_auto_removed:
            return f"container {name} was created with --rm, so it would be removed when it first stops. Create it again without --rm"
        if self._invisible_reason:
            return self._invisible_reason
        if not can_kill(self.target):
            return f"container {name} cannot be fenced. Give the agent and the watchdog CAP_KILL, or run them as root"
        return ""

    def problem(self, *, is_active: bool) -> str:
        """Return the problem with the container that should make another member lead, or "" if there is none.

        An unreachable Docker daemon is a problem only if the service is not active: a running container keeps running, but a stopped one
        cannot be started.
        """
        if self._last_inspected is not None and self._last_inspected.state is ContainerState.PAUSED:
            return f"container {self.name} is paused. To resume it, run: docker unpause {self.name}"
        if is_active and self._last_inspected is None:
            return self._conflict
        return self._conflict or self.start_error or ("" if is_active else self._docker_error)

    async def poll(self) -> None:
        """Start a refresh in the background, and wait briefly for it."""
        await import_in_thread(SDK_MODULE)  # the first poll precedes every decision, so no fence waits for this
        if self._refresh_task is None or self._refresh_task.done():
            self._refresh_task = asyncio.create_task(self._try_refresh())
        await asyncio.wait({self._refresh_task}, timeout=POLL_WAIT_S)

    async def _try_refresh(self) -> None:
        with contextlib.suppress(ActionError):
            await self.refresh()

    async def refresh(self) -> None:
        """Inspect the container now, and point the link to its control group. Raises ActionError."""
        try:
            container = await self.engine.inspect(self.name)
            if container.state is not ContainerState.MISSING:
                await self._update_link(container)
        except ActionError as error:
            self._docker_error = str(error)
            raise
        except OSError as error:
            self._docker_error = f"cannot update {self._link}: {error.strerror}"
            raise ActionError(self._docker_error) from None
        self._last_inspected = container
        self._docker_error = ""

    async def close(self) -> None:
        """Cancel a refresh that is in progress."""
        await cancel_and_wait(self._refresh_task)

    # ------------------------------------------------------------------ actions

    async def start(self, timeout_s: float) -> None:
        """Start the container, and verify that a fence can find its processes. Raises ActionError."""
        await self.refresh()
        if self.start_error:
            raise ActionError(self.start_error)
        if await in_thread(self._has_ended_unnoticed):
            await self.engine.stop(self.name, timeout_s)  # waits until Docker notices the exit; it starts nothing before that
        await self.engine.start(self.name, timeout_s)
        await self.refresh()
        if self.start_error:  # only now is it known where its processes are
            await self.engine.kill(self.name)
            raise ActionError(self.start_error)

    async def stop(self, grace_s: float) -> None:
        """Stop the container with its stop signal, and with SIGKILL after `grace_s`. Raises ActionError."""
        await self.engine.stop(self.name, grace_s)
        await self.refresh()

    async def complete_kill(self) -> None:
        """Have Docker kill the container if killing its visible processes was not enough. Raises ActionError unless Docker confirms it.

        This applies to a container whose processes are not visible here, and to one that Docker would restart.
        """
        container = self._last_inspected
        if container is not None and container.restart_policy in NO_POLICY and not self._invisible_reason:
            return
        await kill_during(self.target, self.engine.kill(self.name))  # Docker waits for a container that it is restarting
        await self.refresh()
        if self.is_running_invisibly:
            raise ActionError(f"Docker reports that {self.name} is still running")

    # ------------------------------------------------------------------ control group

    async def _update_link(self, container: Container) -> None:
        """Point the symbolic link that fencing follows to the container's control group.

        The link is left unchanged while its current control group still has processes of another container.
        """
        current_cgroup = await in_thread(lambda: self._link.readlink() if self._link.is_symlink() else None)
        cgroup = cgroup_of_process(container.pid, container.container_id) if container.has_processes else None
        if cgroup is not None:
            self._last_visible_id = container.container_id
        elif container.has_processes and container.container_id != self._last_visible_id and await self._is_still_running(container):
            self._invisible_reason = (
                f"the watchdog cannot fence container {self.name} because its processes are not visible here (Docker is on "
                "another host, or the agent has its own cgroup namespace). Run the agent, the watchdog and Docker on one host"
            )
        if cgroup is None and current_cgroup is not None and container.container_id in str(current_cgroup):
            return
        if cgroup is None:
            cgroup = default_cgroup(container, has_systemd=await self.engine.has_systemd_cgroups())
        is_linked = cgroup == current_cgroup or await in_thread(self._relink, cgroup)
        self._conflict = (
            "" if is_linked else f"a new container is named {self.name}, but the previous one is still running. Stop one of them"
        )

    def _relink(self, cgroup: Path) -> bool:
        with lock_of(self._link):
            if pids_of(self.target):
                return self._link.readlink() == cgroup
            new_link = self._link.with_name(f"{self._link.name}.new")
            new_link.unlink(missing_ok=True)
            new_link.symlink_to(cgroup)
            new_link.replace(self._link)
        return True

    def _has_ended_unnoticed(self) -> bool:
        """Return whether Docker's last reply names a process that is gone. Docker learns of an exit later than the kernel."""
        container = self._last_inspected
        return (
            container is not None
            and container.has_processes
            and container.container_id == self._last_visible_id
            and not pids_of(self.target)
        )

    async def _is_still_running(self, container: Container) -> bool:
        """Return whether Docker still reports the same process. One that has just exited is not visible either."""
        return (await self.engine.inspect(self.name)).pid == container.pid


def container_of(section: Section, link: Path, fence_budget_s: float) -> ServiceContainer | None:
    """Return the container that the service is configured to run in, or None if there is none."""
    if section.container is None:
        return None
    engine = DockerEngine(section.docker_host, DOCKER_TIMEOUT_S)
    return ServiceContainer(section.container, engine, link, fence_budget_s, is_leader_only=section.runs == "leader")


def cgroup_of_process(pid: int, container_id: str, proc: Path = Path("/proc")) -> Path | None:
    """Return the control group of a container's main process, or None if this host's process with that pid is not the container's."""
    try:
        lines = (proc / str(pid) / "cgroup").read_text().splitlines()
    except OSError:
        return None
    path = next((line.removeprefix("0::/") for line in lines if line.startswith("0::/")), "")
    return cgroup_root(MOUNTS) / path if container_id in path and not path.startswith("..") else None


def default_cgroup(container: Container, *, has_systemd: bool) -> Path:
    """Return the control group that Docker will use for a stopped container once it is started.

    Fencing uses this path from the container's start until the next poll finds its actual control group.
    """
    root = cgroup_root(MOUNTS)
    parent = container.cgroup_parent
    if not has_systemd:
        return root / (parent.strip("/") or "docker") / container.container_id
    return slice_directory(root, parent or "system.slice") / f"docker-{container.container_id}.scope"
