"""Check that a systemd unit is active or, if no unit is named, that no unit on this host has failed.

All levels make the same query; deep also reports a restart since the last run. A unit that was stopped on purpose is unhealthy, because it
does not serve. A masked or missing unit, or an unresponsive systemd, is unknown. A unit that only groups the instances of its template,
such as Debian's postgresql.service, is always active, so the instances determine its status.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Annotated, ClassVar

from pydantic import Field

from checks.base import CheckOptions, Facts, Level, Result, Status
from checks.command import output_of
from checks.network import Progress, TargetCheck, some

SHOWN = ("LoadState", "ActiveState", "SubState", "Result", "NRestarts", "ConsistsOf")
SAID_AT_MOST = 3


class SystemdOptions(CheckOptions):
    """Options of `type: systemd`."""

    unit: Annotated[str, Field(pattern=r"^[A-Za-z0-9:_.@\\-]+\.[a-z]+$")] | None = None
    """The full unit name, such as nginx.service. Without it, the check fails if any unit on this host has failed."""


@dataclass(frozen=True, slots=True)
class SystemdFacts(Facts):
    """The state of the unit, as systemd reports it."""

    active: str
    sub: str
    restarts: int


class SystemdCheck(TargetCheck[SystemdOptions]):
    """Probes one unit, or all units."""

    kind: ClassVar[str] = "systemd"
    options_model: ClassVar[type[CheckOptions]] = SystemdOptions
    levels: ClassVar[frozenset[Level]] = frozenset(Level)
    asks: ClassVar[str] = "a systemd unit, or all units on this host"
    example: ClassVar[str] = """\
exporter:
  type: systemd                      # a systemd unit
  unit: node-exporter.service        # without it, the check fails if any unit on this host has failed
"""

    def __init__(self, level: Level, options: SystemdOptions) -> None:
        super().__init__(level, options, "systemd")
        self._restarts: int | None = None

    async def _ask(self, progress: Progress) -> Result:
        unit = self.options.unit
        if unit is None:
            output = await _systemctl(progress, "list-units", "--failed", "--plain", "--no-legend", "--no-pager")
            return _of_all(tuple(line.split()[0] for line in output.splitlines() if line.strip()))
        found = (await _show(progress, SHOWN, unit))[0]
        restarts = int(found.get("NRestarts") or 0)
        before, self._restarts = self._restarts, restarts
        status, sentence = judge(unit, self.level, found, 0 if before is None else restarts - before)
        instances = [name for name in found.get("ConsistsOf", "").split() if name.startswith(f"{unit.removesuffix('.service')}@")]
        if status is Status.HEALTHY and found.get("SubState") == "exited" and instances:
            status, sentence = _of_instances(unit, await _show(progress, ("Id", "ActiveState"), *sorted(instances)))
        return Result(status, sentence, facts=SystemdFacts(found.get("ActiveState", ""), found.get("SubState", ""), restarts))


async def _systemctl(progress: Progress, *arguments: str) -> str:
    return (await output_of("systemctl", ("systemctl", *arguments), {}, progress)).decode("utf-8", "replace")


async def _show(progress: Progress, properties: tuple[str, ...], *units: str) -> list[dict[str, str]]:
    """The properties of each unit."""
    output = await _systemctl(progress, "show", f"--property={','.join(properties)}", "--", *units)
    return [dict(line.split("=", 1) for line in block.splitlines() if "=" in line) for block in output.split("\n\n")]


def _of_instances(unit: str, instances: list[dict[str, str]]) -> tuple[Status, str]:
    down = [
        f"{each.get('Id')} is {each.get('ActiveState')}" for each in instances if each.get("ActiveState") not in {"active", "reloading"}
    ]
    if not down:
        return Status.HEALTHY, f"{unit} and all its instances are active"
    status = Status.UNHEALTHY if len(down) == len(instances) else Status.DEGRADED
    return status, f"{unit} is active, but {some(down, most=SAID_AT_MOST)}"


def judge(unit: str, level: Level, found: Mapping[str, str], restarted: int) -> tuple[Status, str]:
    """What its state means. `restarted`: how often it was since the last look. Pure."""
    load, active, sub = (found.get(key, "") for key in ("LoadState", "ActiveState", "SubState"))
    if load != "loaded":
        return Status.UNKNOWN, f"unit {unit} does not exist on this host" if load == "not-found" else f"{unit} is {load or 'not known'}"
    if sub == "auto-restart":
        return Status.UNHEALTHY, f"{unit} exited ({found.get('Result')}), and systemd is about to restart it"
    if active in {"activating", "reloading"}:
        return (Status.HEALTHY if active == "reloading" else Status.DEGRADED), f"{unit} is {active}"
    if active != "active":
        why = found.get("Result", "")
        return Status.UNHEALTHY, f"{unit} is {active or 'not active'}{f': {why}' if why not in {'', 'success'} else ''}"
    if level is Level.DEEP and restarted > 0:
        often = "once" if restarted == 1 else f"{restarted} times"
        return Status.DEGRADED, f"{unit} is active, but restarted {often} since the last check"
    return Status.HEALTHY, f"{unit} is active ({sub})"


def _of_all(failed: tuple[str, ...]) -> Result:
    if not failed:
        return Result(Status.HEALTHY, "no unit on this host has failed")
    return Result(Status.UNHEALTHY, f"failed units: {some(failed, most=SAID_AT_MOST)}")
