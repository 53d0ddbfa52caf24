"""Tests the values of the dashboards' queries in a real Prometheus, on small series that have one sample a minute."""

from collections.abc import Iterator

import pytest

from agent.decision.situation import SentinelSituation, Situation
from checks.base import Status
from tests.integration.monitoring.test_dashboard_panels import STATE_COLOURS, display, query_named
from tests.plugins.left_out import require_part
from tests.servers.prometheus import Prometheus

pytestmark = pytest.mark.extended

NOW_S = 1_700_000_400
"""A whole minute, like the steps of a subquery."""
MINUTES = 10
LETTERS = {"h": Status.HEALTHY, "d": Status.DEGRADED, "u": Status.UNKNOWN, "x": Status.UNHEALTHY}

# One letter a minute. A capital is a minute of maintenance, and a dot is one without a sample.
CHECKS = {
    "healthy": ("hhhhhhhhhh", 1, 1),
    "every-state": ("hhhhdduuxx", 0.6, 1),
    "silenced": ("hhxhHXXUhh", 5 / 6, 1),
    "down-as-the-silence-begins": ("hxhhXXXhhh", 6 / 7, 1),
    "silenced-in-an-outage": ("hhxXXHXXhh", 4 / 7, 1),
    "restarted-in-the-silence": ("hhxX.XXhhh", 5 / 7, 0.9),
    "gap": ("hhh....xhh", 5 / 6, 0.6),
    "gap-and-silence": ("hhh....xhH", 4 / 5, 0.6),
    "new": ("........hh", 1, 0.2),
    "always-silenced": ("HHHHHXXHHH", None, 1),
}
"""The history of each check, its availability, and the share of the period that was observed."""
GROUPS = {
    "failover": (("hhhx......", "hhhxxhhhhh"), 0.8, 1),
    "partitioned-node": (("hhhhhhhhhh", "hhxxxxxhhh"), 1, 1),
    "leader-knows-better": (("hhxxhhhhhh", "hhhhhhhhhh"), 0.8, 1),
    "paused": (("hxhHXXHhhh",), 5 / 6, 1),
    "paused-in-an-outage": (("hhxXXHXXhh",), 4 / 7, 1),
    "unknown": (("hhhuuuuxhh",), 5 / 6, 0.6),
    "gap": (("hhh....xhh",), 5 / 6, 0.6),
}
"""The same for groups, with a history for each node. The first node is the leader."""


def minutes(history: str) -> Iterator[tuple[int, str]]:
    return ((NOW_S - 60 * (MINUTES - minute), letter) for minute, letter in enumerate(history, start=1) if letter != ".")


def check_samples(name: str, history: str) -> Iterator[str]:
    labels = f'instance="one",check="{name}"'
    for time_s, letter in minutes(history):
        yield from (f'quorate_check_status{{{labels},state="{s}"}} {int(s is LETTERS[letter.lower()])} {time_s}\n' for s in Status)
        if letter.isupper():
            yield f"quorate_check_silenced{{{labels}}} 1 {time_s}\n"


def group_samples(name: str, node: int, history: str) -> Iterator[str]:
    labels = f'instance="node{node}",group="{name}"'
    for time_s, letter in minutes(history):
        yield f"quorate_group_is_leader{{{labels}}} {int(node == 0)} {time_s}\n"
        yield f"quorate_group_paused{{{labels}}} {int(letter.isupper())} {time_s}\n"
        if letter != "u":
            yield f"quorate_group_writable{{{labels}}} {int(letter.lower() == 'h')} {time_s}\n"


def samples() -> Iterator[str]:
    for name, (history, *_) in CHECKS.items():
        yield from check_samples(name, history)
    for name, (histories, *_) in GROUPS.items():
        for node, history in enumerate(histories):
            yield from group_samples(name, node, history)
    for minute in (2, 1, 0):
        for part, value in (("sum", 4), ("count", 1)):
            yield f'quorate_failover_duration_seconds_{part}{{instance="one",group="first"}} {value} {NOW_S - 60 * minute}\n'
        yield f'quorate_action_duration_seconds_count{{action="promote",outcome="failed"}} 1 {NOW_S - 60 * minute}\n'
    for letter, status in LETTERS.items():
        yield from check_samples(f"state-{status}", letter * MINUTES)
    for states in (Situation, SentinelSituation):
        for current in states:
            labels = f'instance="one",group="state-{current}"'
            yield from (f'quorate_group_situation{{{labels},situation="{state}"}} {int(state is current)} {NOW_S}\n' for state in states)


class ShortLookback(Prometheus):
    """Imported samples have no stale markers, so a series ends only when its last sample is older than the lookback."""

    def _serve(self, config: object, *options: str) -> None:
        super()._serve(config, *options, "--query.lookback-delta=30s")


@pytest.fixture(scope="module")
def prometheus() -> Iterator[Prometheus]:
    with ShortLookback(require_part("Prometheus")) as server:
        server.start_with_samples(require_part("promtool"), samples())
        yield server


def values(prometheus: Prometheus, name: str, selected: str, **variables: str) -> dict[str, float]:
    """Return the query's value for each check or group that the regular expression selects."""
    period = {"__range": f"{MINUTES}m", "__interval": "1m"}
    expression = query_named(name).expression(check=selected, group=selected, **period | variables)
    result = prometheus.get("query", query=expression, time=NOW_S + 1)["result"]
    return {series["metric"].get("check") or series["metric"]["group"]: float(series["value"][1]) for series in result}


@pytest.mark.parametrize(
    ("dashboard", "title", "cases"), [("quorate-checks", "Availability", CHECKS), ("quorate", "Write availability", GROUPS)]
)
def test_availability_and_observed_time(prometheus: Prometheus, dashboard: str, title: str, cases: dict[str, tuple]) -> None:
    availability = {name: available for name, (_, available, _) in cases.items() if available is not None}
    observed = {name: share for name, (*_, share) in cases.items()}
    assert values(prometheus, f"{dashboard}/{title}/A", "|".join(cases)) == pytest.approx(availability)
    assert values(prometheus, f"{dashboard}/Observed time/A", "|".join(cases)) == pytest.approx(observed)


def test_check_without_a_silence_is_measured_with_every_sample(prometheus: Prometheus) -> None:
    assert values(prometheus, "quorate-checks/Availability/A", "every-state", __interval="5m") == pytest.approx({"every-state": 0.6})


def test_first_failover_and_first_failed_action_are_shown(prometheus: Prometheus) -> None:
    """Their series begin with the event, so increase() alone misses it."""
    assert values(prometheus, "quorate/Write downtime per leader change/A", "first") == {"first": 4}
    (failures,) = prometheus.get("query", query=query_named("quorate/Actions/B").expression(), time=NOW_S)["result"]
    assert float(failures["value"][1]) == 1


def test_time_in_which_prometheus_was_down_is_not_observed() -> None:
    """Prometheus then writes no stale marker, and by default repeats the last sample for five minutes."""
    with Prometheus(require_part("Prometheus")) as prometheus:
        prometheus.start_with_samples(require_part("promtool"), samples())
        for name in ("quorate-checks/Availability", "quorate/Write availability"):
            assert values(prometheus, f"{name}/A", "gap") == pytest.approx({"gap": 5 / 6})
        assert values(prometheus, "quorate-checks/Availability/A", "gap-and-silence") == pytest.approx({"gap-and-silence": 4 / 5})
        for name in ("quorate-checks/Observed time", "quorate/Observed time"):
            assert values(prometheus, f"{name}/A", "gap") == pytest.approx({"gap": 0.6})


@pytest.mark.parametrize("panel", STATE_COLOURS)
def test_timeline_names_the_state_that_was_exported(prometheus: Prometheus, panel: str) -> None:
    numbers = values(prometheus, f"{panel}/A", "state-.*")
    shown = {name: display(query_named(f"{panel}/A"), int(number))[0] for name, number in numbers.items() if name.startswith("state-")}
    hidden = {Status.HEALTHY} if panel == "quorate/Status" else set()
    assert shown == {f"state-{state}": state for state in STATE_COLOURS[panel].keys() - hidden}
