from collections.abc import Mapping
from dataclasses import dataclass

from agent.monitoring.rise_fall import ComponentState, step_parts
from agent.toolkit.instant import Instant
from checks.base import Facts, Result, Status


@dataclass(frozen=True, slots=True)
class Pools(Facts):
    """Facts that report a status for each component."""

    statuses: tuple[tuple[str, Status], ...]

    @property
    def parts(self) -> Mapping[str, Status]:
        return dict(self.statuses)


def result_with(**parts: Status) -> Result:
    return Result(Status.HEALTHY, "", facts=Pools(tuple(parts.items())))


def at(second: int) -> Instant:
    return Instant(second, second)


def test_rise_and_fall_apply_to_each_component_separately() -> None:
    parts: Mapping[str, ComponentState] = {}
    history = []
    runs = [
        result_with(a=Status.HEALTHY, b=Status.HEALTHY),
        result_with(a=Status.UNHEALTHY, b=Status.HEALTHY),
        result_with(a=Status.UNHEALTHY, b=Status.DEGRADED),
        Result(Status.UNHEALTHY, "nobody answers"),
        Result(Status.UNHEALTHY, "nobody answers"),
        result_with(b=Status.HEALTHY),
        Result(Status.UNKNOWN, "not asked"),
    ]
    for second, result in enumerate(runs):
        parts = step_parts(parts, result, 2, 2, at(second))
        history.append({name: (part.status.value, part.since.boot_ns) for name, part in parts.items()})
    assert history == [
        {"a": ("healthy", 0), "b": ("healthy", 0)},
        {"a": ("healthy", 0), "b": ("healthy", 0)},
        {"a": ("unhealthy", 2), "b": ("degraded", 2)},
        {"a": ("unhealthy", 2), "b": ("degraded", 2)},
        {"a": ("unknown", 4), "b": ("unknown", 4)},
        {"b": ("healthy", 5)},
        {"b": ("unknown", 6)},
    ]


def test_facts_without_components_give_no_component_states() -> None:
    assert step_parts({}, Result(Status.HEALTHY, "", facts=Facts()), 2, 3, at(0)) == {}
