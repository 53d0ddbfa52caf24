"""Run a custom command as a Nagios plugin: the exit code is the status, and the first line of output is the message.

0 is healthy, 1 degraded, 2 unhealthy and 3 unknown. Any other outcome is unknown too, because a probe that could not be made never counts
as down. A command that times out is killed with its process group and is unhealthy, like any unresponsive target. All levels behave alike.
Performance data, `'label'=value[unit];[warn];[crit];[min];[max]`, follows a `|` in the first line, and the first `|` in the remaining
lines. Plugins format it in many ways; invalid items are ignored and are never an error.
"""

from __future__ import annotations

import math
import re
import signal
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import ClassVar

from agent.toolkit.text import clean
from checks.base import CheckOptions, Facts, Level, Measurement, Result, Unit
from checks.command import Command, CommandResult, run_command
from checks.findings import Cause, degraded, healthy, unhealthy, unknown
from checks.network import Progress, Reason, TargetCheck

MAX_MEASURES = 100
"""The number of performance data items that are kept from one run."""
_MEASURE = re.compile(
    # The lookbehinds and possessive quantifiers keep the search linear: a label is only tried from its first character.
    r"(?:(?<!')'((?:[^']++|'')*+)'|(?<![^\s='])([^\s=']++))"
    r"=([+-]?(?:[0-9]*+[.,])?[0-9]++(?:[eE][+-]?[0-9]++)?)([^\s;0-9]*+)((?:;[^\s;]*+){0,4})"
)


@dataclass(frozen=True, slots=True)
class Measure:
    """One item of performance data. The thresholds are kept as text, because they may be ranges."""

    label: str
    value: float
    unit: str = ""
    warn: str = ""
    crit: str = ""


def parse_performance_data(text: str) -> tuple[Measure, ...]:
    """Return the first MAX_MEASURES items of performance data in the text, in order."""
    return tuple(measure for measure, _ in zip(_parse_measures(text), range(MAX_MEASURES), strict=False))


def _parse_measures(text: str) -> Iterator[Measure]:
    for match in islice(_MEASURE.finditer(text), 10 * MAX_MEASURES):
        quoted, plain, value, unit, limits = match.groups()
        number = float(value.replace(",", "."))
        if math.isfinite(number):
            bounds = [*str(limits).split(";")[1:], "", ""]
            yield Measure((quoted or plain or "").replace("''", "'"), number, unit, bounds[0], bounds[1])


_PROBLEMS = {1: degraded, 2: unhealthy, 3: unknown}
"""The function that builds the finding for each non-zero exit code."""
_UNITS: Mapping[str, tuple[Unit, float]] = {
    "%": (Unit.RATIO, 0.01),
    **{symbol: (Unit.SECONDS, 1000.0**-power) for power, symbol in enumerate(("s", "ms", "us", "ns"))},
    **{symbol: (Unit.BYTES, 1024.0**power) for power, symbol in enumerate(("B", "KB", "MB", "GB", "TB"))},
    **{symbol: (Unit.BYTES, 1024.0**power) for power, symbol in enumerate(("KiB", "MiB", "GiB", "TiB"), start=1)},
    "kB": (Unit.BYTES, 1024.0),
}
"""The base unit and the factor. Plugins traditionally mean 1,024 bytes by KB."""
_COUNTER = "c"


class ExecOptions(CheckOptions):
    """Options of `type: exec`."""

    command: Command
    """The program and its arguments, as a list. No shell is used; write `[sh, -c, "..."]` if you need one."""
    env: Mapping[str, str] = {}
    """Environment variables in addition to PATH, HOME, the locale and the time zone. Pass secrets in files, not here."""


@dataclass(frozen=True, slots=True)
class ExecFacts(Facts):
    """The exit code and the performance data."""

    exit_code: int
    measures: tuple[Measure, ...] = ()


def _performance_data(name: str, unit: Unit, summary: str, *, is_counter: bool = False) -> Measurement[ExecFacts]:
    def read(facts: ExecFacts) -> Mapping[str, float]:
        converted = (
            (measure, *_UNITS.get(measure.unit, (Unit.NONE, 1.0))) for measure in facts.measures if (measure.unit == _COUNTER) == is_counter
        )
        return {measure.label: measure.value * factor for measure, base, factor in converted if base is unit}

    return Measurement(name, unit, summary, read, labels=("label",), is_counter=is_counter)


MEASUREMENTS: tuple[Measurement[ExecFacts], ...] = (
    Measurement("exit_code", Unit.NONE, "The command's exit code; negative if a signal killed it.", lambda f: f.exit_code, is_key=True),
    _performance_data("value", Unit.SECONDS, "Performance data in s, ms, us or ns."),
    _performance_data("value", Unit.BYTES, "Performance data in B, KB, MB, GB or TB, or KiB to TiB; all are powers of 1,024."),
    _performance_data("value", Unit.RATIO, "Performance data in percent."),
    _performance_data("value", Unit.NONE, "Performance data without a unit, or with an unknown one."),
    _performance_data("events", Unit.NONE, "Performance data with the unit c, a counter.", is_counter=True),
)


class ExecCheck(TargetCheck[ExecOptions]):
    """Runs one command."""

    kind: ClassVar[str] = "exec"
    options_model: ClassVar[type[CheckOptions]] = ExecOptions
    levels: ClassVar[frozenset[Level]] = frozenset(Level)
    measurements = MEASUREMENTS
    asks: ClassVar[str] = "a custom command, such as a Nagios plugin"
    example: ClassVar[str] = """\
disk:
  type: exec                         # a custom command, such as a Nagios plugin: exit code 0 healthy, 1 degraded, 2 unhealthy, 3 unknown
  command: [/usr/lib/nagios/plugins/check_disk, -w, 15%, -c, 5%, -p, /var/lib/postgresql]
  #env: {LC_MESSAGES: C}             # in addition to PATH, HOME, the locale and the time zone
  every: 1m
"""

    def __init__(self, level: Level, options: ExecOptions) -> None:
        super().__init__(level, options, Path(options.command[0]).name)

    async def _probe_target(self, progress: Progress) -> Result:
        name = self._target_name
        result = await run_command(name, self.options.command, self.options.env, progress, failure_reason=Reason.TIMEOUT)
        first_line, _, long_text = result.output.decode("utf-8", "replace").strip().partition("\n")
        message, _, data = first_line.partition("|")
        more_data = long_text.partition("|")[2]
        facts = ExecFacts(result.code, parse_performance_data(f"{data}\n{more_data}"))
        sentence = clean(message) or result.last_error_line
        if result.code != 0 and result.code not in _PROBLEMS:
            return unknown(Cause.PROBE_FAILED, f"{_unexpected_exit(name, result)}{f': {sentence}' if sentence else ''}").result(facts)
        sentence = sentence or f"{name} exited with code {result.code} and no output"
        return (_PROBLEMS[result.code](Cause.COMMAND_REPORTS_PROBLEM, sentence) if result.code else healthy(sentence)).result(facts)


def _unexpected_exit(name: str, result: CommandResult) -> str:
    if result.code < 0:
        signal_name = next((known_signal.name for known_signal in signal.Signals if known_signal == -result.code), f"signal {-result.code}")
        return f"{name} was killed by {signal_name}"
    return f"{name} exited with code {result.code}, expected 0, 1, 2 or 3"
