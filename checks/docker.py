"""Check a container, or the replicas of a Compose or Swarm service, through the Docker Engine of this host.

liveness: the container is running. readiness: its own health check passes too, if it has one, and it is not in a crash loop. deep: it has
not restarted since the last run and uses the expected image.
"""

from __future__ import annotations

import asyncio
import math
import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from importlib import import_module
from typing import Annotated, ClassVar

from pydantic import AfterValidator, Field, model_validator

from agent.toolkit.clients.docker_client import (
    RESPONSE_LIMIT_BYTES,
    SDK_MODULE,
    SWARM_LIMIT_BYTES,
    Container,
    ContainerState,
    DockerClient,
    DockerError,
)
from agent.toolkit.clock import SystemClock
from agent.toolkit.option_types import Duration
from agent.toolkit.text import as_suffix, clean
from checks.base import CheckOptions, Facts, Level, Measurement, Result, Status, Unit
from checks.crash_loop import RestartWatch, RestartWatchOptions, TaskWatch
from checks.findings import Cause, Finding, alert_only, conclude, degraded, healthy, joined, unhealthy, unknown
from checks.network import Progress, Reason, TargetCheck
from checks.tls_trust import TlsCheckOptions, explain_connect_error

TIMEOUT_SHARE = 0.95
"""The request ends before the run does, so that the check can say what the timeout means."""
_NAME = r"[A-Za-z0-9][A-Za-z0-9_.-]*"


def _validate_compose_service(value: str) -> str:
    if not re.fullmatch(f"{_NAME}/[A-Za-z0-9_.-]+", value):
        raise ValueError("expected PROJECT/SERVICE, such as shop/web; `docker compose ls` lists the projects")
    return value


def _validate_host(value: str) -> str:
    if value != "env" and not value.startswith(("unix:///", "tcp://")) and not re.fullmatch(r"context://\S+", value):
        raise ValueError("expected unix:///var/run/docker.sock, tcp://HOST:PORT, context://NAME or env")
    return value


class DockerOptions(TlsCheckOptions, RestartWatchOptions):
    """Options of `type: docker`."""

    container: Annotated[str, Field(pattern=f"^{_NAME}$")] | None = None
    """The name of a container."""
    compose_service: Annotated[str, AfterValidator(_validate_compose_service)] | None = None
    """PROJECT/SERVICE of a Compose service."""
    swarm_service: Annotated[str, Field(pattern=f"^{_NAME}$")] | None = None
    """The name of a Swarm service. The Docker Engine must be a manager."""
    replicas: int | None = Field(default=None, ge=1, le=10_000)
    """How many replicas of the service must run. Default: as many as Compose has created, or as Swarm wants."""
    may_exit_within: Duration | None = None
    """The Compose service is also healthy if all its containers have exited with code 0 within this time of their start."""
    host: Annotated[str, AfterValidator(_validate_host)] = "unix:///var/run/docker.sock"
    """The Docker Engine: unix:///path, tcp://HOST:PORT, context://NAME, or `env` for the one that the `docker` command would use."""
    image: str | None = None
    """deep: the expected image, as `docker ps` shows it."""

    @model_validator(mode="after")
    def _validate_combination(self) -> DockerOptions:
        if sum(name is not None for name in (self.container, self.compose_service, self.swarm_service)) != 1:
            raise ValueError("expected exactly one of container, compose_service and swarm_service")
        if self.container is None and self.image is not None:
            raise ValueError("image requires container")
        if self.container is not None and self.replicas is not None:
            raise ValueError("replicas requires compose_service or swarm_service")
        if self.compose_service is None and self.may_exit_within is not None:
            raise ValueError("may_exit_within requires compose_service")
        return self


@dataclass(frozen=True, slots=True)
class DockerFacts(Facts):
    """The state of the container, as the Docker Engine reports it."""

    state: str
    health: str
    restarts: int
    image: str


@dataclass(frozen=True, slots=True)
class ServiceFacts(Facts):
    """The replicas of a service. At readiness and deep, only those whose health check passes count as running."""

    running: int
    expected: int


def _of[FactsT: Facts](kind: type[FactsT], read: Callable[[FactsT], float]) -> Callable[[Facts], float | None]:
    return lambda facts: read(facts) if isinstance(facts, kind) else None


MEASUREMENTS: tuple[Measurement[Facts], ...] = (
    Measurement("running", Unit.NONE, "1 while the container is running.", _of(DockerFacts, lambda f: f.state == ContainerState.RUNNING)),
    Measurement(
        "restarts", Unit.NONE, "Restarts by the Docker Engine.", _of(DockerFacts, lambda f: f.restarts), is_counter=True, is_key=True
    ),
    Measurement("replicas", Unit.NONE, "Running replicas of the service.", _of(ServiceFacts, lambda f: f.running), is_key=True),
    Measurement("expected_replicas", Unit.NONE, "Replicas that should run.", _of(ServiceFacts, lambda f: f.expected)),
)


@dataclass(frozen=True, slots=True)
class _Reading:
    """`finding` says whether it runs, and `further` what else is wrong."""

    finding: Finding
    facts: Facts | None = None
    containers: Mapping[str, Container] = field(default_factory=dict)
    further: tuple[Finding, ...] = ()
    liveness: Finding | None = None
    """`finding` without regard to Docker's health checks, if they can matter."""


class DockerCheck(TargetCheck[DockerOptions]):
    """Probes one container or service."""

    kind: ClassVar[str] = "docker"
    options_model: ClassVar[type[CheckOptions]] = DockerOptions
    levels: ClassVar[frozenset[Level]] = frozenset(Level)
    option_levels: ClassVar = {Level.DEEP: ("image",)}
    adapts_default_level: ClassVar[bool] = True
    measurements = MEASUREMENTS
    asks: ClassVar[str] = "a Docker container, or the replicas of a Compose or Swarm service"
    example: ClassVar[str] = """\
shop-container:
  type: docker                       # liveness: running; readiness: its health check passes, no crash loop; deep: no restart
  container: shop                    # or one of the next two keys
  #compose_service: shop/web         # PROJECT/SERVICE
  #swarm_service: shop_web           # STACK_SERVICE; the Docker Engine must be a manager
  #replicas: 3                       # how many must run; default: as many as Compose has created, or as Swarm wants
  #may_exit_within: 30s              # compose_service: also healthy if it exits with code 0 this soon after its start
  host: unix:///var/run/docker.sock  # or tcp://HOST:PORT, context://NAME, or env (DOCKER_HOST or the current context)
  #ca: /etc/quorate/tls/ca.pem       # and the other TLS keys, as for http; any of them enables TLS over tcp://
  #image: shop:2                     # deep: the expected image, as `docker ps` shows it
"""

    def __init__(self, level: Level, options: DockerOptions) -> None:
        super().__init__(level, options, "the Docker Engine")
        import_module(SDK_MODULE)  # a check is built in a worker or a thread, and no run has to wait for this
        self._restarts: int | None = None
        self._watch = RestartWatch(level, options, options.host)
        self._tasks = TaskWatch()
        limit_bytes = RESPONSE_LIMIT_BYTES if options.swarm_service is None else SWARM_LIMIT_BYTES
        self._engine = DockerClient(options.host, math.inf, options.client_tls, limit_bytes)

    async def _probe_target(self, progress: Progress) -> Result:
        progress.enter(f"querying {self.options.host}", local_reason=Reason.LOCAL)
        try:
            async with asyncio.timeout(TIMEOUT_SHARE * progress.timeout_s):
                reading = await self._read()
        except TimeoutError:
            return alert_only(Cause.TIMEOUT, f"Docker did not respond within {progress.timeout_s:g} s").result()
        except DockerError as error:
            return _engine_failure(error).result()
        if reading.facts is None:
            return reading.finding.result()
        if self.options.has_default_level:
            progress.trigger_status = (reading.liveness or reading.finding).trigger_status
        counts = {name: container.restarts for name, container in reading.containers.items()}
        crash_loops = await self._watch.findings(counts, SystemClock().wall_s(), progress)
        findings = (*crash_loops[:1], *reading.further, reading.finding)
        return conclude(findings, joined(findings), reading.facts)

    async def _read(self) -> _Reading:
        options = self.options
        if options.container is not None:
            return await self._read_container(options.container)
        name = options.compose_service or options.swarm_service or ""
        reading = await (self._read_swarm(name) if options.compose_service is None else self._read_compose(name))
        return reading or _Reading(unhealthy(Cause.NOT_FOUND, f"service {name} does not exist"))

    async def _read_container(self, name: str) -> _Reading:
        container = await self._engine.inspect(name)
        previous_restarts = container.restarts if self._restarts is None else self._restarts
        if container.state is ContainerState.RUNNING:  # restarts are reported only while it is running
            self._restarts = container.restarts
        finding = evaluate(self.options, self.level, container, container.restarts - previous_restarts)
        liveness = evaluate(self.options, Level.LIVENESS, container, 0)
        facts = DockerFacts(container.state.value, container.health, container.restarts, container.image)
        tests_image = self.options.has_default_level and container.state is ContainerState.RUNNING
        further = tuple(_deep_findings(self.options, container, 0)) if tests_image else ()
        return _Reading(finding, facts, {name: container}, further, liveness)

    async def _read_compose(self, name: str) -> _Reading | None:
        containers = await self._engine.compose_containers(*name.split("/"))
        if not containers:
            return None
        if all(_has_exited_early(container, self.options.may_exit_within) for container in containers.values()):
            return _Reading(healthy(f"{name} has exited with code 0"), ServiceFacts(0, 0))
        running = [container for container in containers.values() if container.state is ContainerState.RUNNING]
        ready = [container for container in running if container.health not in ("starting", "unhealthy")]
        facts = ServiceFacts(len(running if self.level is Level.LIVENESS else ready), self.options.replicas or len(containers))
        finding = self._replicas_finding(name, facts)
        if self.options.has_default_level and not ready and any(container.health == "starting" for container in running):
            finding = degraded(Cause.STARTING_UP, f"{name} is running, but its Docker health check has not passed yet")  # as after a deploy
        return _Reading(finding, facts, containers, liveness=self._replicas_finding(name, ServiceFacts(len(running), facts.expected)))

    async def _read_swarm(self, name: str) -> _Reading | None:
        service = await self._engine.swarm_service(name)
        if service is None:
            return None
        if service.is_completed:
            return _Reading(healthy(f"job {name} has completed"), ServiceFacts(0, 0))
        further = self._tasks.findings(name, service.tasks, SystemClock().wall_s())[:1]
        if service.is_update_paused:
            further.append(degraded(Cause.UPDATE_PAUSED, f"the update of {name} has failed and is paused (see: docker service ps {name})"))
        facts = ServiceFacts(service.serving, self.options.replicas or service.expected)
        finding = self._replicas_finding(name, facts, service.error)
        return _Reading(finding, facts, further=tuple(further) if self._watch.is_enabled else ())

    def _replicas_finding(self, name: str, facts: ServiceFacts, reason: str = "") -> Finding:
        if not facts.expected:
            return unhealthy(Cause.TOO_FEW_REPLICAS, f"{name} has no tasks: it is scaled to 0, or no node meets its constraints")
        sentence = f"{facts.running} of {facts.expected} replicas of {name} are {'running' if self.level is Level.LIVENESS else 'ready'}"
        if facts.running >= facts.expected:
            return healthy(sentence)
        return (degraded if facts.running else unhealthy)(Cause.TOO_FEW_REPLICAS, f"{sentence}{as_suffix(reason)}")


def _has_exited_early(container: Container, limit_s: float | None) -> bool:
    """Return whether the container seems to have finished by itself. One that is stopped may exit with code 0 too, but later."""
    return limit_s is not None and container.ran_for_s is not None and container.ran_for_s <= limit_s and container.exit_code == 0


def _engine_failure(error: DockerError) -> Finding:
    """Return the finding for a failed request to the Docker Engine.

    A stopped engine is reported as an alert-only failure, because its containers stop with it unless `live-restore` is enabled.
    """
    sentence = clean(str(error))
    if (cause := error.connect_error) is not None:
        finding = explain_connect_error(cause, "Docker").finding
        if finding.status is Status.UNHEALTHY:
            return finding._replace(sentence=sentence, is_alert_only=True)
    return unknown(Cause.PROBE_FAILED, sentence)


def evaluate(options: DockerOptions, level: Level, container: Container, new_restarts: int) -> Finding:
    """Return the finding for a container's state. `new_restarts` is the number of restarts since the last run. Pure."""
    name = options.container
    if container.state is ContainerState.PAUSED:
        return alert_only(Cause.PAUSED, f"{name} is paused. To resume it, run: docker unpause {name}")
    if container.state is ContainerState.MISSING:
        return unhealthy(Cause.NOT_FOUND, f"container {name} does not exist")
    if container.state is not ContainerState.RUNNING:
        cause = Cause.OUT_OF_MEMORY if container.is_out_of_memory else Cause.NOT_RUNNING
        return unhealthy(cause, f"{name} is {container.state.value}{_exit_detail(container)}")
    if level is not Level.LIVENESS and container.health == "unhealthy":
        return unhealthy(Cause.HEALTH_CHECK_FAILED, f"{name} is running, but its Docker health check is failing")
    if level is not Level.LIVENESS and container.health == "starting":
        return degraded(Cause.STARTING_UP, f"{name} is running, but its Docker health check has not passed yet")
    findings = tuple(_deep_findings(options, container, new_restarts)) if level is Level.DEEP else ()
    return findings[0]._replace(sentence=joined(findings)) if findings else healthy(f"{name} is running")


def _exit_detail(container: Container) -> str:
    if container.is_out_of_memory:
        return " (killed, out of memory)"
    return f" (exit code {container.exit_code})" if container.exit_code else ""


def _deep_findings(options: DockerOptions, container: Container, new_restarts: int) -> Iterator[Finding]:
    if new_restarts > 0:
        count_text = "once" if new_restarts == 1 else f"{new_restarts} times"
        yield degraded(Cause.RESTARTED, f"{options.container} restarted {count_text} since the last check{_exit_detail(container)}")
    if options.image is not None and container.image != options.image:
        yield degraded(Cause.WRONG_IMAGE, f"{options.container} uses image {container.image} (expected: {options.image})")
