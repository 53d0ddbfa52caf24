"""The check contract: probe one system and return a status and a one-line message within a deadline.

A check never raises because of its target, never hangs and never logs. A hung target, a failed name lookup, a wrong password, a TLS error
and an invalid response each become a Result with a distinct message. To add a check type, add one file to this directory with its options
model, its facts and its probe. It is found by its file name (the `type` in the configuration), or through the entry point group
`quorate.checks`.
"""

from __future__ import annotations

import abc
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any, ClassVar, Generic, TypeVar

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
    """Base class for the typed measurements of a check type: frozen dataclasses of plain values, with the unit last in each name."""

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


OptionsT = TypeVar("OptionsT", bound=CheckOptions)


class Check(abc.ABC, Generic[OptionsT]):
    """A configured check. Each check type is a subclass."""

    kind: ClassVar[str]
    """The `type` in the configuration, which is also the name of the module."""
    options_model: ClassVar[type[CheckOptions]]
    levels: ClassVar[frozenset[Level]]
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
        """Probe once. Returns within about `timeout_s` whatever the target does; a timeout is UNHEALTHY, not an error."""

    async def close(self) -> None:
        """Free connections kept between probes."""


AnyCheck = Check[Any]
