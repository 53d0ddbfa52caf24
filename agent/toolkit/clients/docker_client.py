"""The Docker client of checks and actions. A failure of the Engine raises an error, which never means that a container is down.

The Docker SDK blocks, so each request runs in its own thread, on a connection that is opened here and lent through a relay. A deadline or
a cancellation aborts that connection. The thread then ends, and a request that it has not sent yet cannot reach the Engine any more.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import re
import ssl
import threading
from collections.abc import Callable, Iterator
from dataclasses import KW_ONLY, dataclass, replace
from datetime import datetime
from enum import StrEnum
from functools import partial
from typing import Any
from urllib.parse import SplitResult, urlsplit

lazy from docker.errors import APIError, DockerException

from agent.toolkit.background_import import import_in_thread
from agent.toolkit.clients.relay import Relay, ReplyTooLarge
from agent.toolkit.clients.swarm import SwarmService, is_absent, parse_service, parse_task
from agent.toolkit.connections import Streams, connect_to
from agent.toolkit.errors import QuorateError
from agent.toolkit.security.tls import Tls, TlsError
from agent.toolkit.text import as_suffix, reason_of
from agent.toolkit.threads import in_thread
lazy from agent.toolkit.clients.docker_sdk import Client, find_engine

SDK_MODULE = "agent.toolkit.clients.docker_sdk"
RESPONSE_LIMIT_BYTES = 4 << 20
SWARM_LIMIT_BYTES = 16 << 20
"""Enough for the task history of a Swarm service with about 1,000 replicas."""
MAX_THREADS = 16
"""The limit for each client. A thread outlives its request only while the SDK waits for a hung disk to read its configuration."""
NOT_MODIFIED = 304
"""The container was already started or stopped."""
UNSUPPORTED_VERSION = 400
"""The engine does not support the API version in the path. The response body confirms this cause."""
DENIED = (401, 403, 404, 405)
"""A proxy in front of the Engine does not pass the request on."""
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
    name: str = ""
    ran_for_s: float | None = None
    """How long its last run took, or None unless it has exited."""

    @property
    def has_processes(self) -> bool:
        return self.pid != 0


@dataclass(eq=False)
class DockerError(QuorateError):
    """A request failed."""

    sentence: str
    _: KW_ONLY
    status: int = 0
    """The HTTP status if the Engine rejected the request. `explanation` is then its message."""
    explanation: str = ""
    connect_error: OSError | None = None
    is_timeout: bool = False


class DockerClient:
    """The client for one Docker Engine. `timeout_s` is the default timeout of a request. Any TLS setting enables TLS.

    `host` is `unix:///path`, `tcp://host:port`, `context://name`, or `env` for the Engine that the `docker` command would use. The
    environment matters only then. The address is looked up once, so a client never moves to another Engine.
    """

    def __init__(self, host: str, timeout_s: float, tls: Tls | None = None, limit_bytes: int = RESPONSE_LIMIT_BYTES) -> None:
        self._limit_bytes = limit_bytes
        self._host = host
        self._timeout_s = timeout_s
        self._tls = tls or Tls()
        self._url: SplitResult | None = None
        self._version: str | None = None
        self._threads = threading.BoundedSemaphore(MAX_THREADS)

    def explain(self, error: DockerError) -> Exception:
        """Return the exception that the methods raise for a failure."""
        return error

    async def inspect(self, name: str) -> Container:
        """Return the state of a container."""
        with self._explaining():
            try:
                return await self._request(f"read the state of container {name}", lambda api: _parse_container(api.inspect_container(name)))
            except DockerError as error:
                if error.status != NO_SUCH_CONTAINER:
                    raise
        return Container(ContainerState.MISSING)

    async def compose_containers(self, project: str, service: str) -> dict[str, Container]:
        """Return the containers of a Compose service by name, except those of `docker compose run`."""
        labels = [f"com.docker.compose.{label}" for label in (f"project={project}", f"service={service}", "oneoff=False")]

        def list_ids(api: Client) -> list[str]:
            return [str(found["Id"]) for found in api.containers(all=True, filters={"label": labels})]

        with self._explaining():
            containers = [await self.inspect(identity) for identity in await self._request("list the replicas", list_ids)]
        return {container.name: container for container in containers if container.state is not ContainerState.MISSING}

    async def swarm_service(self, name: str) -> SwarmService | None:
        """Return a Swarm service with its tasks, or None if it does not exist. Only a manager can, from Docker 20.10 on."""

        def find(api: Client) -> SwarmService | None:
            similar = api.services({"name": [name]}, status=True)  # type: ignore[no-untyped-call]  # the filter matches prefixes
            return next((parse_service(found) for found in similar if found["Spec"]["Name"] == name), None)

        def with_tasks(service: SwarmService, api: Client) -> SwarmService:
            return replace(service, tasks=tuple(map(parse_task, api.tasks({"service": [service.identity]}))))  # type: ignore[no-untyped-call]

        def paused_tasks(service: SwarmService, api: Client) -> frozenset[str]:
            paused = api.containers(filters={"label": f"com.docker.swarm.service.id={service.identity}", "status": "paused"})
            return frozenset(str(container["Labels"].get("com.docker.swarm.task.id")) for container in paused)

        def absent_nodes(api: Client) -> frozenset[str]:
            return frozenset(str(node["ID"]) for node in api.nodes() if is_absent(node))

        with self._explaining():
            service = await self._request("list the replicas", find)
            if service is None:
                return None
            service = await self._request("list the tasks", partial(with_tasks, service))
            paused = await self._list_if_permitted("list the paused containers", partial(paused_tasks, service))
            absent = await self._list_if_permitted("list the nodes", absent_nodes) if service.stopped_nodes else frozenset()
        return replace(service, paused_tasks=paused, absent_nodes=absent)

    async def _list_if_permitted(self, task: str, call: Callable[[Client], frozenset[str]]) -> frozenset[str]:
        try:
            return await self._request(task, call)
        except DockerError as error:
            if error.status not in DENIED:
                raise
        return frozenset()

    async def has_systemd_cgroups(self) -> bool:
        """Return whether the engine uses the systemd cgroup driver."""
        with self._explaining():
            return await self._request("read the cgroup driver", lambda api: bool(api.info()["CgroupDriver"] == "systemd"))

    async def start(self, name: str, timeout_s: float) -> None:
        """Start a container, unless it is already running."""
        with self._explaining(ignored_status=NOT_MODIFIED):
            await self._request(f"start {name}", lambda api: api.start(name), timeout_s)

    async def stop(self, name: str, grace_s: float) -> None:
        """Send the container's stop signal, then SIGKILL after `grace_s`, and wait until it has exited."""
        with self._explaining(ignored_status=NOT_MODIFIED):
            await self._request(f"stop {name}", lambda api: api.stop(name, math.ceil(grace_s)), grace_s + self._timeout_s)

    async def restart(self, name: str, grace_s: float) -> None:
        """Stop a container like `stop`, and start it again."""
        with self._explaining(ignored_status=NOT_MODIFIED):
            await self._request(f"restart {name}", lambda api: api.restart(name, math.ceil(grace_s)), grace_s + self._timeout_s)

    async def kill(self, name: str) -> str:
        """Send SIGKILL to a container, even a paused one, and return a message. A stopped or missing container is not an error."""
        with self._explaining():
            try:
                await self._request(f"kill {name}", lambda api: api.kill(name))
            except DockerError as error:
                if error.status == NO_SUCH_CONTAINER:
                    return f"container {name} does not exist"
                if error.status == NOT_RUNNING and any(text in error.explanation for text in NOT_RUNNING_TEXTS):
                    return f"{name} was not running"
                raise
        return f"Docker killed {name}"

    @contextlib.contextmanager
    def _explaining(self, ignored_status: int | None = None) -> Iterator[None]:
        try:
            yield
        except DockerError as error:
            if error.status != ignored_status:
                raise self.explain(error) from None

    async def _request[T](self, task: str, call: Callable[[Client], T], timeout_s: float | None = None) -> T:
        """Make a request with the Engine's API version. If the Engine has been replaced and rejects that version, detect it and retry."""
        await import_in_thread(SDK_MODULE)
        if self._version is not None:
            try:
                return await self._send(task, call, timeout_s)
            except DockerError as error:
                if error.status != UNSUPPORTED_VERSION or "API version" not in error.explanation:
                    raise
        self._version = await self._detect_version(task)
        return await self._send(task, call, timeout_s)

    async def _detect_version(self, task: str) -> str:
        version = ""
        try:
            version = await self._send(task, lambda api: api.ping_version())
        except DockerError as error:
            if not error.status:  # a proxy may forbid the ping
                raise
        return version if re.fullmatch(r"\d+\.\d+", version) else ""

    async def _send[T](self, task: str, call: Callable[[Client], T], timeout_s: float | None = None) -> T:
        """Run `call`, which makes one request, in a thread. `task` completes the message "Docker failed to"."""
        timeout_s = timeout_s or self._timeout_s
        try:
            async with asyncio.timeout(timeout_s):
                if self._url is None:
                    self._url = await self._in_thread(self._find_engine)
                url = self._url
                async with Relay(await self._connect(url), self._limit_bytes) as relay:
                    return await self._in_thread(lambda: _call_sdk(task, call, url, relay, self._version or ""))
        except TimeoutError:
            raise DockerError(f"Docker did not respond within {timeout_s:g} s", is_timeout=True) from None
        except TlsError as error:
            raise DockerError(f"cannot connect to Docker: {error}") from None
        except ssl.SSLCertVerificationError as error:
            raise DockerError(
                f"the certificate of Docker failed verification{as_suffix(error.verify_message)}", connect_error=error
            ) from None
        except OSError as error:
            raise DockerError(f"Docker is unreachable: {reason_of(error)} ({self._host.rpartition('@')[2]})", connect_error=error) from None

    def _find_engine(self) -> SplitResult:
        scheme, _, rest = self._host.partition("://")
        try:
            if scheme in ("env", "context"):
                address, tls = find_engine(rest or None)
                self._tls = tls if tls is not None and self._tls == Tls() else self._tls
                scheme, _, rest = address.partition("://")
            if scheme == "unix":
                return SplitResult(scheme, "", rest, "", "")
            url = urlsplit(f"{'http' if scheme != 'https' and self._tls == Tls() else 'https'}://{rest}")
            if not url.hostname or url.port == 0:
                raise ValueError("expected tcp://HOST:PORT")
        except Exception as error:  # noqa: BLE001 - the SDK raises a plain Exception for a damaged context
            raise DockerError(f"cannot find the Docker Engine{as_suffix(str(error))}") from None
        return url

    async def _connect(self, url: SplitResult) -> Streams:
        if url.scheme == "unix":
            return await asyncio.open_unix_connection(url.path)
        host = url.hostname or ""
        context = await self._in_thread(self._tls.context) if url.scheme == "https" else None
        port = url.port or (80 if context is None else 443)
        return await connect_to(host, port, context)

    async def _in_thread[T](self, work: Callable[[], T]) -> T:
        def run() -> T:
            if not self._threads.acquire(blocking=False):
                raise DockerError(f"{MAX_THREADS} earlier requests to Docker have not ended")
            try:
                return work()
            finally:
                self._threads.release()

        return await in_thread(run)


def _call_sdk[T](task: str, call: Callable[[Client], T], url: SplitResult, relay: Relay, version: str) -> T:
    try:
        with Client(url, relay, version) as api:
            return call(api)
    except APIError as error:
        status = error.status_code or 0
        text = error.explanation or ""
        raise DockerError(f"Docker failed to {task} (HTTP {status}){as_suffix(text)}", status=status, explanation=text) from None
    except DockerException as error:  # the Engine is too old
        raise DockerError(f"cannot {task}{as_suffix(str(error))}") from None
    except (OSError, ValueError, KeyError, TypeError, AttributeError, RecursionError) as error:
        problem = "Docker sent an invalid response"
        if isinstance(relay.error, ReplyTooLarge):
            problem = f"Docker sent a response {relay.error}"
        elif isinstance(relay.error, OSError):
            problem = f"the connection to Docker failed ({reason_of(relay.error)})"
        elif isinstance(error, OSError) and not isinstance(error, ValueError):
            problem = "Docker did not send a complete HTTP response"
        raise DockerError(f"cannot {task}: {problem}") from None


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
        str(details.get("Name") or "").removeprefix("/"),
        _ran_for_s(state),
    )


def _ran_for_s(state: Any) -> float | None:
    """Return None for times that cannot be read, because a fence needs the rest of the state."""
    if state["Status"] == ContainerState.EXITED:
        with contextlib.suppress(KeyError, TypeError, ValueError):
            return (datetime.fromisoformat(state["FinishedAt"]) - datetime.fromisoformat(state["StartedAt"])).total_seconds()
    return None
