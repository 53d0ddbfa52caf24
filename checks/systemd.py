"""Check that a systemd unit is active or, if no unit is named, that no unit on this host has failed.

From readiness on it reports a crash loop, and at deep any restart since the last run. A unit that was stopped on purpose is unhealthy,
because it does not serve. A unit that only groups the instances of its template, such as Debian's postgresql.service, is always active, so
the instances determine its status.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Annotated, ClassVar

from pydantic import Field

from agent.toolkit.clock import SystemClock
from checks.base import CheckOptions, Facts, Level, Measurement, Result, Status, Unit
from checks.command import output_of
from checks.crash_loop import RestartWatch, RestartWatchOptions
from checks.findings import Cause, Finding, alert_only, conclude, degraded, healthy, joined, unhealthy, unknown
from checks.network import Progress, TargetCheck, join_some

PROPERTIES = ("LoadState", "ActiveState", "SubState", "FreezerState", "Result", "NRestarts", "ConsistsOf")
MAX_LISTED = 3


class SystemdOptions(RestartWatchOptions):
    """Options of `type: systemd`."""

    unit: Annotated[str, Field(pattern=r"^[A-Za-z0-9:_.@\\-]+\.[a-z]+$")] | None = None
    """The full unit name, such as nginx.service. Without it, the check fails if any unit on this host has failed."""


@dataclass(frozen=True, slots=True)
class SystemdFacts(Facts):
    """The state of the unit, as systemd reports it."""

    active: str
    sub: str
    restarts: int


@dataclass(frozen=True, slots=True)
class HostFacts(Facts):
    """The facts of a check without `unit`."""

    failed_units: tuple[str, ...]


MEASUREMENTS: tuple[Measurement[SystemdFacts | HostFacts], ...] = (
    Measurement(
        "active", Unit.NONE, "1 while the unit is active.", lambda f: f.active == "active" if isinstance(f, SystemdFacts) else None
    ),
    Measurement(
        "restarts",
        Unit.NONE,
        "Automatic restarts of the unit.",
        lambda f: f.restarts if isinstance(f, SystemdFacts) else None,
        is_counter=True,
        is_key=True,
    ),
    Measurement(
        "failed_units",
        Unit.NONE,
        "Failed units on this host, if no unit is named.",
        lambda f: len(f.failed_units) if isinstance(f, HostFacts) else None,
        is_key=True,
    ),
)


class SystemdCheck(TargetCheck[SystemdOptions]):
    """Probes one unit, or all units."""

    kind: ClassVar[str] = "systemd"
    options_model: ClassVar[type[CheckOptions]] = SystemdOptions
    levels: ClassVar[frozenset[Level]] = frozenset(Level)
    measurements = MEASUREMENTS
    asks: ClassVar[str] = "a systemd unit, or all units on this host"
    example: ClassVar[str] = """\
exporter:
  type: systemd                      # a systemd unit
  unit: node-exporter.service        # without it, the check fails if any unit on this host has failed
"""

    def __init__(self, level: Level, options: SystemdOptions) -> None:
        super().__init__(level, options, "systemd")
        self._restarts: int | None = None
        self._watch = RestartWatch(level, options)

    async def _probe_target(self, progress: Progress) -> Result:
        unit = self.options.unit
        if unit is None:
            output = await _systemctl(progress, "list-units", "--failed", "--plain", "--no-legend", "--no-pager")
            failed = tuple(line.split()[0] for line in output.splitlines() if line.strip())
            services = await _show(progress, ("Id", "NRestarts"), "*.service") if self._watch.is_enabled else []
            return await self._conclude(progress, _host_finding(failed), services, HostFacts(failed))
        properties = (await _show(progress, PROPERTIES, unit))[0]
        restarts = int(properties.get("NRestarts") or 0)
        previous_restarts = self._restarts
        self._restarts = restarts
        finding = evaluate(unit, self.level, properties, 0 if previous_restarts is None else restarts - previous_restarts)
        instances = [name for name in properties.get("ConsistsOf", "").split() if name.startswith(f"{unit.removesuffix('.service')}@")]
        units = [properties | {"Id": unit}]
        if finding.status is Status.HEALTHY and properties.get("SubState") == "exited" and instances:
            units = await _show(progress, ("Id", "ActiveState", "FreezerState", "NRestarts"), *sorted(instances))
            finding = _instances_finding(unit, units)
        return await self._conclude(
            progress, finding, units, SystemdFacts(properties.get("ActiveState", ""), properties.get("SubState", ""), restarts)
        )

    async def _conclude(self, progress: Progress, finding: Finding, units: Iterable[Mapping[str, str]], facts: Facts) -> Result:
        if self.options.has_default_level:
            progress.trigger_status = finding.trigger_status
        counts = {unit.get("Id", ""): int(unit.get("NRestarts") or 0) for unit in units}
        crash_loops = await self._watch.findings(counts, SystemClock().wall_s(), progress)
        findings = (*crash_loops[:MAX_LISTED], finding)
        return conclude(findings, joined(findings), facts)


async def _systemctl(progress: Progress, *arguments: str) -> str:
    return (await output_of("systemctl", ("systemctl", *arguments), {}, progress)).decode("utf-8", "replace")


async def _show(progress: Progress, properties: tuple[str, ...], *units: str) -> list[dict[str, str]]:
    """Return the properties of each unit."""
    output = await _systemctl(progress, "show", f"--property={','.join(properties)}", "--", *units)
    return [dict(line.split("=", 1) for line in block.splitlines() if "=" in line) for block in output.split("\n\n")]


def _instances_finding(unit: str, instances: list[dict[str, str]]) -> Finding:
    down = [
        f"{instance.get('Id')} is {instance.get('ActiveState')}"
        for instance in instances
        if instance.get("ActiveState") not in {"active", "reloading"}
    ]
    if len(down) < len(instances) and (frozen := [instance.get("Id", "") for instance in instances if _is_frozen(instance)]):
        return _frozen_finding(frozen[0])
    if not down:
        return healthy(f"{unit} and all its instances are active")
    report = unhealthy if len(down) == len(instances) else degraded
    return report(Cause.NOT_RUNNING, f"{unit} is active, but {join_some(down, limit=MAX_LISTED)}")


def _is_frozen(properties: Mapping[str, str]) -> bool:
    """The state may also be `frozen-by-parent`. systemd has had the property since version 246."""
    return properties.get("FreezerState", "").startswith(("frozen", "freezing"))


def _frozen_finding(unit: str) -> Finding:
    return alert_only(Cause.PAUSED, f"{unit} is frozen. To resume it, run: systemctl thaw {unit}")


def evaluate(unit: str, level: Level, properties: Mapping[str, str], new_restarts: int) -> Finding:
    """Return the finding for a unit's state. `new_restarts` is the number of restarts since the last run. Pure."""
    load, active, sub = (properties.get(key, "") for key in ("LoadState", "ActiveState", "SubState"))
    if load != "loaded":
        report = alert_only if active in {"inactive", "failed"} else unknown
        return report(
            Cause.NOT_FOUND, f"unit {unit} does not exist on this host" if load == "not-found" else f"{unit} is {load or 'not known'}"
        )
    if sub == "auto-restart":
        return unhealthy(Cause.NOT_RUNNING, f"{unit} exited ({properties.get('Result')}), and systemd is about to restart it")
    if active in {"activating", "reloading"}:
        return healthy(f"{unit} is {active}") if active == "reloading" else degraded(Cause.STARTING_UP, f"{unit} is {active}")
    if active != "active":
        result = properties.get("Result", "")
        return unhealthy(Cause.NOT_RUNNING, f"{unit} is {active or 'not active'}{f': {result}' if result not in {'', 'success'} else ''}")
    if _is_frozen(properties):
        return _frozen_finding(unit)
    if level is Level.DEEP and new_restarts > 0:
        count_text = "once" if new_restarts == 1 else f"{new_restarts} times"
        return degraded(Cause.RESTARTED, f"{unit} is active, but restarted {count_text} since the last check")
    return healthy(f"{unit} is active ({sub})")


def _host_finding(failed: tuple[str, ...]) -> Finding:
    if not failed:
        return healthy("no unit on this host has failed")
    return unhealthy(Cause.NOT_RUNNING, f"failed units: {join_some(failed, limit=MAX_LISTED)}")
