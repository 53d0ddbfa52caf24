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
from actions.http_exchange import SUCCESS_STATUSES, HttpResponse, Request, exchange
from agent.toolkit.text import as_suffix
from agent.toolkit.tls import Tls

NOT_MODIFIED = 304
"""The container was already started or stopped."""
UNSUPPORTED_VERSION = 400
"""The engine does not support the API version in the path. The response body confirms this cause."""
NO_SUCH_CONTAINER = 404
NOT_RUNNING = 409
NOT_RUNNING_TEXTS = ("is not running", "can only kill running containers")
"""The error messages of Docker and Podman."""


class ContainerState(StrEnum):
    """Docker's container states, and `missing`."""

    CREATED = "created"
    RUNNING = "running"
    PAUSED = "paused"
    RESTARTING = "restarting"
    """The container has exited, and the engine is about to restart it."""
    REMOVING = "removing"
    EXITED = "exited"
    DEAD = "dead"
    """The engine failed to remove the container completely. It cannot be started again."""
    MISSING = "missing"
    """There is no container with this name."""


@dataclass(frozen=True, slots=True)
class Container:
    """A snapshot of one container's state."""

    state: ContainerState
    container_id: str = ""
    """The container ID. It changes when the container is recreated under the same name."""
    pid: int = 0
    """The pid of its main process on the engine's host, or 0 if there is none."""
    restart_policy: str = "no"
    """With `always`, `unless-stopped` and `on-failure`, the engine restarts the container after it is killed."""
    is_auto_removed: bool = False
    cgroup_parent: str = ""
    health: str = ""
    """The result of its health check: `starting`, `healthy` or `unhealthy`. Empty if it has no health check."""
    restarts: int = 0
    """How many times the engine has restarted it."""
    exit_code: int = 0
    """The exit code of its last run."""
    is_out_of_memory: bool = False
    """It was killed by the OOM killer."""
    image: str = ""
    """The image name with which it was created."""

    @property
    def has_processes(self) -> bool:
        return self.pid != 0


@dataclass(frozen=True, slots=True)
class Replicas:
    """The number of containers of a Compose service, or of tasks of a Swarm service."""

    expected: int
    running: int
    ready: int
    """Those that are running, and whose own health check passes if they have one."""


class DockerEngine:
    """The client for one Docker Engine. `timeout_s` is the default timeout of a request. Any TLS setting enables TLS."""

    def __init__(self, host: str, timeout_s: float, tls: Tls | None = None) -> None:
        self._tls = tls or Tls()
        scheme, _, rest = host.partition("://")
        self._socket = rest if scheme == "unix" else None
        self._base_url = "http://docker" if scheme == "unix" else f"{'http' if self._tls == Tls() else 'https'}://{rest}"
        self._timeout_s = timeout_s
        self._version_prefix: str | None = None
        """The version prefix of each path, or None until it has been queried."""

    async def inspect(self, name: str) -> Container:
        """Return the state of a container. Raises ActionError if the engine does not report it."""
        response = await self._request("GET", f"{_path(name)}/json")
        if response.status == NO_SUCH_CONTAINER:
            return Container(ContainerState.MISSING)
        try:
            return _parse_container(json.loads(response.text))
        except (ValueError, KeyError, TypeError, AttributeError):
            raise ActionError(
                f"cannot read the state of container {name}: Docker sent an invalid response (HTTP {response.status})"
            ) from None

    async def compose_replicas(self, project: str, service: str) -> Replicas:
        """Count the containers of a Compose service, except those of `docker compose run`. Raises ActionError."""
        labels = (f"project={project}", f"service={service}", "oneoff=False")
        filters = {"label": [f"com.docker.compose.{label}" for label in labels]}
        existing = await self._list("/containers/json?all=true", filters)
        ready = await self._list("/containers/json?all=true", {**filters, "status": ["running"], "health": ["healthy", "none"]})
        running = sum(container.get("State") == ContainerState.RUNNING for container in existing)
        return Replicas(len(existing), running, min(len(ready), running))

    async def swarm_replicas(self, service: str) -> Replicas | None:
        """Count the tasks of a Swarm service, or return None if it does not exist. Only a manager can. Raises ActionError."""
        for found in await self._list("/services?status=true", {"name": [service]}):  # the filter matches prefixes
            try:
                if found["Spec"]["Name"] == service:
                    running = int(found["ServiceStatus"]["RunningTasks"])  # a task is running only once its health check has passed
                    return Replicas(int(found["ServiceStatus"]["DesiredTasks"]), running, running)
            except (ValueError, KeyError, TypeError):
                raise ActionError("Docker did not report the tasks of the service; version 20.10 or later is required") from None
        return None

    async def _list(self, path: str, filters: dict[str, list[str]]) -> list[dict[str, Any]]:
        response = await self._request("GET", f"{path}&filters={quote(json.dumps(filters), safe='')}")
        _require_success(response, "list", "the replicas")
        try:
            return [dict(item) for item in json.loads(response.text)]
        except (ValueError, TypeError):
            raise ActionError("cannot list the replicas: Docker's response is invalid or too long") from None

    async def has_systemd_cgroups(self) -> bool:
        """Return whether the engine uses the systemd cgroup driver. Raises ActionError."""
        response = await self._request("GET", "/info")
        try:
            return bool(json.loads(response.text)["CgroupDriver"] == "systemd")
        except (ValueError, KeyError, TypeError):
            raise ActionError(f"cannot read the cgroup driver: Docker sent an invalid response (HTTP {response.status})") from None

    async def start(self, name: str, timeout_s: float) -> None:
        """Start a container, unless it is already running. Raises ActionError."""
        _require_success(await self._request("POST", f"{_path(name)}/start", timeout_s), "start", name)

    async def stop(self, name: str, grace_s: float) -> None:
        """Send the container's stop signal, then SIGKILL after `grace_s`, and wait until it has exited. Raises ActionError."""
        path = f"{_path(name)}/stop?t={math.ceil(grace_s)}"
        _require_success(await self._request("POST", path, grace_s + self._timeout_s), "stop", name)

    async def restart(self, name: str, grace_s: float) -> None:
        """Stop a container like `stop`, and start it again. Raises ActionError."""
        path = f"{_path(name)}/restart?t={math.ceil(grace_s)}"
        _require_success(await self._request("POST", path, grace_s + self._timeout_s), "restart", name)

    async def kill(self, name: str) -> str:
        """Send SIGKILL to a container, even a paused one, and return a message.

        A stopped or missing container is not an error. Raises ActionError.
        """
        response = await self._request("POST", f"{_path(name)}/kill")
        if response.status in SUCCESS_STATUSES:
            return f"Docker killed {name}"
        if response.status == NO_SUCH_CONTAINER:
            return f"container {name} does not exist"
        if response.status == NOT_RUNNING and any(text in response.text for text in NOT_RUNNING_TEXTS):
            return f"{name} was not running"
        raise _request_error(response, "kill", name)

    async def _request(self, method: str, path: str, timeout_s: float | None = None) -> HttpResponse:
        """Send a request with the engine's API version. If the engine has been replaced and rejects that version, detect it and retry."""
        if self._version_prefix is None:
            self._version_prefix = await self._detect_version()
        response = await self._send(method, f"{self._version_prefix}{path}", timeout_s)
        if response.status == UNSUPPORTED_VERSION and "API version" in response.text:
            self._version_prefix = await self._detect_version()
            response = await self._send(method, f"{self._version_prefix}{path}", timeout_s)
        return response

    async def _detect_version(self) -> str:
        version = (await self._send("GET", "/_ping")).headers.get("Api-Version", "")
        return f"/v{version}" if re.fullmatch(r"\d+\.\d+", version) else ""

    async def _send(self, method: str, path: str, timeout_s: float | None = None) -> HttpResponse:
        return await exchange(
            "Docker", Request(method, f"{self._base_url}{path}", tls=self._tls), {}, timeout_s or self._timeout_s, self._socket
        )


def _path(name: str) -> str:
    return f"/containers/{quote(name, safe='')}"


def _parse_container(details: Any) -> Container:
    state = details["State"]
    host = details.get("HostConfig") or {}
    return Container(
        ContainerState(state["Status"]),
        str(details["Id"]),
        int(state.get("Pid") or 0),
        str((host.get("RestartPolicy") or {}).get("Name") or "no"),
        bool(host.get("AutoRemove")),
        str(host.get("CgroupParent") or ""),
        str((state.get("Health") or {}).get("Status") or "").replace("none", ""),
        int(details.get("RestartCount") or 0),
        int(state.get("ExitCode") or 0),
        bool(state.get("OOMKilled")),
        str((details.get("Config") or {}).get("Image") or ""),
    )


def _require_success(response: HttpResponse, verb: str, name: str) -> None:
    if response.status not in SUCCESS_STATUSES and response.status != NOT_MODIFIED:
        raise _request_error(response, verb, name)


def _request_error(response: HttpResponse, verb: str, name: str) -> ActionError:
    try:
        message = str(json.loads(response.text)["message"])
    except (ValueError, KeyError, TypeError):
        message = response.text
    return ActionError(f"Docker failed to {verb} {name} (HTTP {response.status}){as_suffix(message)}")
