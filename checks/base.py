"""The check contract: probe one system and return a status and a one-line message within a deadline.

A check never raises because of its target, never hangs and never logs. A hung target, a failed name lookup, a wrong password, a TLS error
and an invalid response each become a Result with a distinct message. To add a check type, add one file to this directory with its options
model, its facts and its probe. It is found by its file name (the `type` in the configuration), or through the entry point group
`quorate.checks`.
"""

from __future__ import annotations

import abc
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from enum import StrEnum
from typing import Any, ClassVar

from pydantic import BaseModel, ConfigDict


class Status(StrEnum):
    """The status that a check reports. UNKNOWN means that the probe could not be made; it never counts as down."""

    HEALTHY = "healthy"
    DEGRADED = "degraded"
    UNHEALTHY = "unhealthy"
    UNKNOWN = "unknown"


class Level(StrEnum):
    """The depth of a check: the target is running (liveness), can serve requests (readiness), or is fully healthy (deep)."""

    LIVENESS = "liveness"
    READINESS = "readiness"
    DEEP = "deep"


@dataclass(frozen=True, slots=True)
class Facts:
    """Base class for what a check type found: frozen dataclasses of plain values, with the unit last in each name.

    A subclass may add a property `headroom`, which maps each resource that can run out to its free share, from 0 to 1. It is not defined
    here, because it would become the default value of a plugin's field of that name.
    """

    @property
    def parts(self) -> Mapping[str, Status]:
        """The status of each component that can be queried by name, such as the node pools of a cluster. Empty if there are none."""
        return {}


@dataclass(frozen=True, slots=True)
class Result:
    """The result of one probe. `latency_s` is its duration, `sentence` the message for the operator, and `log` the steps of this run."""

    status: Status
    sentence: str
    latency_s: float = 0.0
    facts: Facts | None = None
    log: tuple[str, ...] = ()
    causes: tuple[str, ...] = field(default=(), kw_only=True)
    """Why it is not healthy, the most important first: identifiers from a fixed set, such as `disk_full`. Alerts name them."""
    is_alert_only: bool = field(default=False, kw_only=True)
    """It is unhealthy, but the target itself may be working. Failovers, remediations, traffic splits and gates treat it as unknown."""
    trigger_status: Status | None = field(default=None, kw_only=True)
    """If it is set, failovers, remediations and traffic splits use it instead. A check without `level` sets that of its liveness test."""


class Unit(StrEnum):
    """The base unit of a measurement, which ends the name of its metric."""

    NONE = ""
    BYTES = "bytes"
    SECONDS = "seconds"
    RATIO = "ratio"
    """A share from 0 to 1."""
    TIMESTAMP = "timestamp_seconds"
    """A Unix time."""


IDENTIFIER = re.compile(r"[a-z][a-z0-9_]{0,59}")
"""The form of a cause, and of the name and the labels of a measurement."""
_RESERVED_LABELS = frozenset({"check", "job", "instance", "le", "quantile"})


@dataclass(frozen=True)
class Measurement[FactsT: Facts]:
    """A number that a check type exports, as the metric `quorate_TYPE_NAME_UNIT`, in the status document and in the web UI.

    `read` takes it from the facts of a run, and returns None if it is unknown. With `labels` it returns a mapping from the label's value,
    or from a tuple of the labels' values, to the number.
    """

    name: str
    unit: Unit
    help: str
    read: Callable[[FactsT], float | Mapping[Any, float | None] | None]
    _: KW_ONLY
    labels: tuple[str, ...] = ()
    is_counter: bool = False
    """It only grows until the target restarts. The metric's name ends in `_total`."""
    is_key: bool = False
    """The web UI shows it in the list of checks, not only in the details."""
    title: str = ""
    """Its caption in the web UI. Default: the name, with spaces."""

    def __post_init__(self) -> None:
        for name in (self.name, *self.labels):
            if not IDENTIFIER.fullmatch(name):
                raise ValueError(f"invalid name {name!r} in a measurement; use up to 60 lower-case letters, digits and underscores")
        if _RESERVED_LABELS & set(self.labels) or len(set(self.labels)) < len(self.labels):
            raise ValueError(f"the labels of measurement {self.name} must differ, and not be one of {', '.join(sorted(_RESERVED_LABELS))}")


@dataclass(slots=True)
class RunLog:
    """The steps of one run, kept for troubleshooting. The log is bounded and never contains a secret."""

    limit: int = 50
    lines: list[str] = field(default_factory=list)
    error: Exception | None = None
    """An unexpected exception that the check caught. The agent logs its traceback once."""

    def add(self, line: str) -> None:
        if len(self.lines) < self.limit:
            self.lines.append(line)


class CheckOptions(BaseModel):
    """Base class for the options of a check type; each type adds its own fields. Unknown keys are errors."""

    model_config = ConfigDict(extra="forbid", frozen=True, defer_build=True)


class Check[OptionsT: CheckOptions](abc.ABC):
    """A configured check. Each check type is a subclass."""

    kind: ClassVar[str]
    """The `type` in the configuration, which is also the name of the module."""
    options_model: ClassVar[type[CheckOptions]]
    levels: ClassVar[frozenset[Level]]
    default_level: ClassVar[Level] = Level.READINESS
    """The level of a check without `level`. It applies only to built-in types, because an agent may never import a plugin."""
    option_levels: ClassVar[Mapping[Level, Sequence[str]]] = {}
    """The options that have no effect below a level. They raise the default level. It too applies only to built-in types."""
    adapts_default_level: ClassVar[bool] = False
    """Without `level`, it tests those options at its default level, which they therefore do not raise."""
    measurements: ClassVar[Sequence[Measurement[Any]]] = ()
    part: ClassVar[str] = ""
    """The component under which the check is listed at /health/PART, in addition to /health."""
    asks: ClassVar[str] = ""
    """A short description of what the check probes, for the manual."""
    example: ClassVar[str] = ""
    """A YAML example with a comment on every option. It is copied into config/quorate.yaml."""

    def __init__(self, level: Level, options: OptionsT) -> None:
        self.level = level
        self.options = options

    @abc.abstractmethod
    async def probe(self, timeout_s: float, log: RunLog) -> Result:
        """Probe once, and return within about `timeout_s` whatever the target does. A timeout is UNHEALTHY, not an error."""

    async def close(self) -> None:  # noqa: B027 - optional
        """Free connections kept between probes."""


AnyCheck = Check[Any]
