"""Check a container through the Docker Engine of this host.

liveness: the container is running. readiness: its own health check passes too, if it has one. deep: it has not restarted since the last run
and uses the expected image. A paused container or an unreachable engine is unknown, because neither shows that the service is down.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Annotated, ClassVar

import aiohttp
from pydantic import AfterValidator, Field

from actions.base import ActionError
from actions.docker_engine import Container, ContainerState, DockerEngine
from agent.toolkit.text import clean
from checks.base import CheckOptions, Facts, Level, Measurement, Result, Status, Unit
from checks.findings import Cause, Finding, alert_only, degraded, healthy, joined, unhealthy, unknown
from checks.http_client import explain_client_error
from checks.network import Progress, Reason, TargetCheck
from checks.tls_trust import TlsCheckOptions

TIMEOUT_SHARE = 0.95
"""The request ends before the run does, so that the check can say what the timeout means."""


def _validate_host(value: str) -> str:
    if not value.startswith(("unix:///", "tcp://")):
        raise ValueError("expected unix:///var/run/docker.sock or tcp://HOST:PORT")
    return value


class DockerOptions(TlsCheckOptions):
    """Options of `type: docker`."""

    container: Annotated[str, Field(pattern=r"^[A-Za-z0-9][A-Za-z0-9_.-]*$")]
    """The name of the container."""
    host: Annotated[str, AfterValidator(_validate_host)] = "unix:///var/run/docker.sock"
    """The address of the Docker Engine."""
    image: str | None = None
    """deep: the expected image, as `docker ps` shows it."""


@dataclass(frozen=True, slots=True)
class DockerFacts(Facts):
    """The state of the container, as the Docker Engine reports it."""

    state: str
    health: str
    restarts: int
    image: str


MEASUREMENTS: tuple[Measurement[DockerFacts], ...] = (
    Measurement("running", Unit.NONE, "1 while the container is running.", lambda f: f.state == ContainerState.RUNNING.value),
    Measurement("restarts", Unit.NONE, "Restarts by the Docker Engine.", lambda f: f.restarts, is_counter=True, is_key=True),
)


class DockerCheck(TargetCheck[DockerOptions]):
    """Probes one container."""

    kind: ClassVar[str] = "docker"
    options_model: ClassVar[type[CheckOptions]] = DockerOptions
    levels: ClassVar[frozenset[Level]] = frozenset(Level)
    measurements = MEASUREMENTS
    asks: ClassVar[str] = "a Docker container on this host"
    example: ClassVar[str] = """\
shop-container:
  type: docker                       # liveness: running; readiness: its health check passes; deep: no restarts, expected image
  container: shop
  host: unix:///var/run/docker.sock  # or tcp://HOST:PORT
  #ca: /etc/quorate/tls/ca.pem       # and the other TLS keys, as for http; any of them enables TLS over tcp://
  #image: shop:2                     # deep: the expected image, as `docker ps` shows it
"""

    def __init__(self, level: Level, options: DockerOptions) -> None:
        super().__init__(level, options, "the Docker Engine")
        self._restarts: int | None = None

    async def _probe_target(self, progress: Progress) -> Result:
        progress.enter(f"querying {self.options.host}", local_reason=Reason.LOCAL)
        engine = DockerEngine(self.options.host, progress.timeout_s, self.options.client_tls)
        try:
            async with asyncio.timeout(TIMEOUT_SHARE * progress.timeout_s):
                container = await engine.inspect(self.options.container)
        except TimeoutError:
            return alert_only(Cause.TIMEOUT, f"Docker did not respond within {progress.timeout_s:g} s").result()
        except ActionError as error:
            return _engine_failure(error).result()
        previous_restarts = container.restarts if self._restarts is None else self._restarts
        if container.state is ContainerState.RUNNING:  # restarts are reported only while it is running
            self._restarts = container.restarts
        finding = evaluate(self.options, self.level, container, container.restarts - previous_restarts)
        return finding.result(DockerFacts(container.state.value, container.health, container.restarts, container.image))


def _engine_failure(error: ActionError) -> Finding:
    """Return the finding for a failed request to the Docker Engine.

    A stopped engine is reported as an alert-only failure, because its containers stop with it unless `live-restore` is enabled.
    """
    sentence = clean(str(error))
    if isinstance(error.__context__, aiohttp.ClientConnectorError):
        finding = explain_client_error(error.__context__, "Docker").failure.finding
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
