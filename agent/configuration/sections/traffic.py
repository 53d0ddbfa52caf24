"""The `traffic` section. The options of each proxy are defined in actions/weights."""

from __future__ import annotations

import re
from itertools import pairwise
from typing import Annotated, Any, Literal

from pydantic import AfterValidator, BeforeValidator, Field, PlainSerializer, WithJsonSchema

from actions.loading import Package, known_kinds
from agent.configuration.routing_kinds import with_kinds
from agent.configuration.section import Name, Section
from agent.configuration.sections.client import Url
from agent.configuration.sections.gates import Condition
from agent.toolkit.option_types import AbsolutePath, Duration, DurationOrZero
from agent.toolkit.security.tls_options import TlsOptions

MAX_STEPS = 10
_PERCENT = r"^([0-9]{1,3}(\.[0-9]{1,4})?) ?%$"


def _fraction(value: object) -> float:
    if isinstance(value, float):
        return value
    matched = re.match(_PERCENT, value, re.ASCII) if isinstance(value, str) else None
    if matched is None or not 0 < float(matched[1]) <= 100:
        raise ValueError("expected a percentage above 0 with its sign, such as 1% or 0.5%")
    return float(matched[1]) / 100


def _whole_percent(value: object) -> object:
    return int(value.rstrip("% ")) if isinstance(value, str) and re.fullmatch(r"[0-9]{1,3} ?%", value, re.ASCII) else value


def validate_rollout_steps(steps: tuple[int, ...]) -> tuple[int, ...]:
    """Return the steps if they are rising percentages that end with 100. Raises ValueError otherwise."""
    if not 1 <= len(steps) <= MAX_STEPS or steps[-1] != 100 or any(previous >= following for previous, following in pairwise((0, *steps))):
        raise ValueError(f"expected at most {MAX_STEPS} rising percentages that end with 100, such as 5, 25, 50, 100")
    return steps


def _validate_query(query: str) -> str:
    if "{side}" not in query or "{window}" not in query:
        raise ValueError('expected a query with {side} and {window}, such as sum(increase(requests_total{side="{side}"}[{window}]))')
    return query


Percent = Annotated[
    float,
    BeforeValidator(_fraction),
    PlainSerializer(lambda fraction: f"{100 * fraction:g}%", return_type=str, when_used="json"),
    WithJsonSchema({"type": "string", "pattern": _PERCENT, "examples": ["1%", "0.5%"]}),
]
Steps = Annotated[tuple[Annotated[int, BeforeValidator(_whole_percent)], ...], AfterValidator(validate_rollout_steps)]
Query = Annotated[str, Field(max_length=2048), AfterValidator(_validate_query)]


class Rollout(Section):
    """How `quorate rollout` moves the traffic to the other side, and when it rolls back."""

    steps: Steps = (5, 25, 50, 100)
    """The new side's percentage in each step. [100] is a blue-green rollout."""
    hold: Duration = 300.0
    """Minimum duration of each step."""
    patience: Duration = 3600.0
    """Maximum duration of each step. If there is not enough traffic for a decision by then, the rollout is undone."""
    drain: DurationOrZero = 30.0
    """How long to wait after the last step for the old side's open requests. With HAProxy, the wait ends when it has none."""
    max_silence: Duration = 30.0
    """The rollout is undone if the new side has traffic, and for this long completes no response or cannot be observed."""
    more_errors: Percent = 0.01
    """By how many percentage points the new side's error rate may exceed the old side's."""
    more_client_errors: Percent = 0.1
    """By how many percentage points the new side's share of 4xx responses may exceed the old side's."""
    slow: Duration = 0.3
    """If set, no shorter request counts as slow. Otherwise that depends only on the old side's latency. For Traefik and nginx."""
    more_slow: Percent = 0.05
    """By how many percentage points the new side's share of slow requests may exceed the old side's."""

    @property
    def min_slow_s(self) -> float | None:
        return self.slow if "slow" in self.model_fields_set else None


class PrometheusCounts(TlsOptions):
    """Queries that count a side's requests. {side} is replaced by its name, and {window} by a duration."""

    prometheus: Url
    """The URL of Prometheus, such as http://192.0.2.41:9090."""
    requests: Query
    """The number of all requests."""
    errors: Query
    """The number of failed requests. An empty result is not zero; append `or vector(0)` if the series may not exist."""
    client_errors: Query | None = None
    """The number of 4xx responses. Default: they are not compared."""
    slow: Query | None = None
    """The number of slow requests. Default: latency is not compared."""
    headers_file: AbsolutePath | None = None
    """File of `Name: value` lines for the queries, such as Authorization."""


class Balance(Section):
    """Weights that follow the sides' checks. An unhealthy side gets no traffic."""

    by: Literal["health", "nodes"] = "health"
    """health: equal weights. nodes: in proportion to the available nodes of each side's cloudspace check."""
    hold: Duration = 60.0
    """A side that has recovered returns in three steps, each after it has been healthy for this much longer."""


@with_kinds(Package.WEIGHTS)
class Split(Section):
    """Traffic that a proxy divides between two sides. Set exactly one proxy."""

    on: tuple[Name, ...] | None = None
    """The nodes that have a proxy. Each agent updates its own. Default: all nodes."""
    sides: dict[Name, Condition]
    """The two sides, each with the checks that it needs to be healthy."""
    start: Name | None = None
    """The side that is active until the first rollout. Default: the first side."""
    rollout: Rollout = Rollout()
    """Settings for `quorate rollout`."""
    counts: Literal["none"] | PrometheusCounts | None = None
    """Where a rollout gets its request counts. none: it relies on the checks alone. Default: the proxy's counters."""
    balance: Balance | None = None
    """Instead of rollouts, let the weights follow the checks."""

    @property
    def proxies(self) -> dict[str, Any]:
        """The proxy options that are configured for this split, by proxy type. A valid split has exactly one entry."""
        return {kind: options for kind in known_kinds(Package.WEIGHTS) if (options := getattr(self, kind)) is not None}

    @property
    def compares_latency(self) -> bool:
        if self.counts is None:
            return any("latency" in options.measures for options in self.proxies.values())
        return self.counts != "none" and self.counts.slow is not None
