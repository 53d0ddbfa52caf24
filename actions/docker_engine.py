"""A client for the Docker Engine's container API, over a Unix socket (`unix:///path`) or TCP (`tcp://host:port`).

Every request has a deadline. An engine that is unreachable, hangs or sends an invalid response raises ActionError, which never means that a
container is down. Docker's own Python package would add 6 MB to each agent, and it blocks, so a hung engine would delay a lease renewal.
"""

from __future__ import annotations

import json
import math
import re
from dataclasses import dataclass
from enum import StrEnum
from typing import Any
from urllib.parse import quote

from actions.base import ActionError
from actions.http_exchange import GOOD, HttpResponse, Request, exchange
from agent.toolkit.tls import Tls
from agent.toolkit.words import quoted

NOT_MODIFIED = 304
"""It was started, or stopped, already."""
OTHER_VERSION = 400
"""With a text that says so: the path is of a version that it does not speak."""
NO_SUCH_CONTAINER = 404
NOT_RUNNING = 409
NOT_RUNNING_TEXTS = ("is not running", "can only kill running containers")
"""Docker's and Podman's."""


class ContainerState(StrEnum):
    """Docker's container states, and `missing`."""

    CREATED = "created"
    RUNNING = "running"
    PAUSED = "paused"
    RESTARTING = "restarting"
    """It ended and the engine is about to start it again."""
    REMOVING = "removing"
    EXITED = "exited"
    DEAD = "dead"
    """The engine could not remove it whole; it starts no more."""
    MISSING = "missing"
    """There is none of this name."""


@dataclass(frozen=True, slots=True)
class Container:
    """A snapshot of one container's state."""

    state: ContainerState
    identity: str = ""
    """Another one for each container that is made, whatever its name."""
    pid: int = 0
    """Its first process, as the engine's host counts; 0: none."""
    restart_policy: str = "no"
    """`always`, `unless-stopped` and `on-failure` have the engine start it again after a kill."""
    is_removed_at_end: bool = False
    cgroup_parent: str = ""
    health: str = ""
    """What its own health check says: `starting`, `healthy`, `unhealthy`; empty: it has none."""
    restarts: int = 0
    """How often the engine started it anew."""
    exit_code: int = 0
    """Of its last end."""
    is_out_of_memory: bool = False
    """It was killed for want of it."""
    image: str = ""
    """As it was named when it was made."""

    @property
    def has_processes(self) -> bool:
        return self.pid != 0


class DockerEngine:
    """The client for one Docker Engine. `timeout_s` is the default timeout of a request. Any TLS setting enables TLS."""

    def __init__(self, host: str, timeout_s: float, tls: Tls | None = None) -> None:
        self._tls = tls or Tls()
        scheme, _, rest = host.partition("://")
        self._socket = rest if scheme == "unix" else None
        self._base = "http://docker" if scheme == "unix" else f"{'http' if self._tls == Tls() else 'https'}://{rest}"
        self._timeout_s = timeout_s
        self._version: str | None = None
        """What each path begins with; None: the engine was not asked yet."""

    async def look(self, name: str) -> Container:
        """How a container is. Raises ActionError when the engine does not say."""
        answer = await self._ask("GET", f"{_path(name)}/json")
        if answer.status == NO_SUCH_CONTAINER:
            return Container(ContainerState.MISSING)
        try:
            return _container(json.loads(answer.text))
        except (ValueError, KeyError, TypeError, AttributeError):
            raise ActionError(
                f"cannot read the state of container {name}: Docker sent an invalid response (HTTP {answer.status})"
            ) from None

    async def has_systemd_cgroups(self) -> bool:
        """Whether systemd keeps the containers' control groups. Raises ActionError."""
        answer = await self._ask("GET", "/info")
        try:
            return bool(json.loads(answer.text)["CgroupDriver"] == "systemd")
        except (ValueError, KeyError, TypeError):
            raise ActionError(f"cannot read the cgroup driver: Docker sent an invalid response (HTTP {answer.status})") from None

    async def start(self, name: str, timeout_s: float) -> None:
        """Have it run; it may already. Raises ActionError."""
        _want(await self._ask("POST", f"{_path(name)}/start", timeout_s), "start", name)

    async def stop(self, name: str, grace_s: float) -> None:
        """Its own stop signal, and SIGKILL after `grace_s`; returns when it has ended. Raises ActionError."""
        path = f"{_path(name)}/stop?t={math.ceil(grace_s)}"
        _want(await self._ask("POST", path, grace_s + self._timeout_s), "stop", name)

    async def restart(self, name: str, grace_s: float) -> None:
        """Stop it as `stop` does, and have it run again. Raises ActionError."""
        path = f"{_path(name)}/restart?t={math.ceil(grace_s)}"
        _want(await self._ask("POST", path, grace_s + self._timeout_s), "restart", name)

    async def kill(self, name: str) -> str:
        """SIGKILL, also to a paused one; a sentence. One that does not run, or is not there, is no failure. Raises ActionError."""
        answer = await self._ask("POST", f"{_path(name)}/kill")
        if answer.status in GOOD:
            return f"Docker killed {name}"
        if answer.status == NO_SUCH_CONTAINER:
            return f"container {name} does not exist"
        if answer.status == NOT_RUNNING and any(text in answer.text for text in NOT_RUNNING_TEXTS):
            return f"{name} was not running"
        raise _refused(answer, "kill", name)

    async def _ask(self, method: str, path: str, timeout_s: float | None = None) -> HttpResponse:
        """By the API's version that the engine speaks; another engine may answer there by now, and refuses that of the last one."""
        if self._version is None:
            self._version = await self._speaks()
        answer = await self._send(method, f"{self._version}{path}", timeout_s)
        if answer.status == OTHER_VERSION and "API version" in answer.text:
            self._version = await self._speaks()
            answer = await self._send(method, f"{self._version}{path}", timeout_s)
        return answer

    async def _speaks(self) -> str:
        version = (await self._send("GET", "/_ping")).headers.get("Api-Version", "")
        return f"/v{version}" if re.fullmatch(r"\d+\.\d+", version) else ""

    async def _send(self, method: str, path: str, timeout_s: float | None = None) -> HttpResponse:
        return await exchange(
            "Docker", Request(method, f"{self._base}{path}", tls=self._tls), {}, timeout_s or self._timeout_s, self._socket
        )


def _path(name: str) -> str:
    return f"/containers/{quote(name, safe='')}"


def _container(said: Any) -> Container:
    state = said["State"]
    host = said.get("HostConfig") or {}
    return Container(
        ContainerState(state["Status"]),
        str(said["Id"]),
        int(state.get("Pid") or 0),
        str((host.get("RestartPolicy") or {}).get("Name") or "no"),
        bool(host.get("AutoRemove")),
        str(host.get("CgroupParent") or ""),
        str((state.get("Health") or {}).get("Status") or "").replace("none", ""),
        int(said.get("RestartCount") or 0),
        int(state.get("ExitCode") or 0),
        bool(state.get("OOMKilled")),
        str((said.get("Config") or {}).get("Image") or ""),
    )


def _want(answer: HttpResponse, verb: str, name: str) -> None:
    if answer.status not in GOOD and answer.status != NOT_MODIFIED:
        raise _refused(answer, verb, name)


def _refused(answer: HttpResponse, verb: str, name: str) -> ActionError:
    try:
        said = str(json.loads(answer.text)["message"])
    except (ValueError, KeyError, TypeError):
        said = answer.text
    return ActionError(f"Docker failed to {verb} {name} (HTTP {answer.status}){quoted(said)}")
