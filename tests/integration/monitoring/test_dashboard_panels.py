"""Checks the units, value mappings, colours and layout of the dashboards, from their JSON alone."""

import ast
import json
import re
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import combinations, product
from pathlib import Path
from typing import Any

import pytest

from agent.decision.situation import SentinelSituation, Situation
from checks.base import Status

ROOT = Path(__file__).parents[3]
DASHBOARDS = {path.stem: json.loads(path.read_text()) for path in sorted((ROOT / "grafana/dashboards").glob("*.json"))}
PANELS = {
    f"{name}/{panel['title']}": panel for name, dashboard in DASHBOARDS.items() for panel in dashboard["panels"] if panel["type"] != "row"
}


@dataclass(frozen=True)
class Query:
    name: str
    panel: dict[str, Any]
    target: dict[str, Any]

    def setting(self, key: str) -> Any:
        """Return the panel's field setting that applies to this query, after the overrides."""
        config = self.panel["fieldConfig"]
        matcher = {"id": "byFrameRefID", "options": self.target["refId"]}
        overrides = {
            item["id"]: item["value"] for entry in config["overrides"] if entry["matcher"] == matcher for item in entry["properties"]
        }
        return (config["defaults"] | overrides).get(key)

    def expression(self, **variables: str) -> str:
        """Return the PromQL with Grafana's variables replaced. By default, everything is selected."""
        defaults = {"group": ".*", "instance": ".*", "check": ".*", "__range": "1m", "__interval": "1s", "__rate_interval": "30s"}
        return re.sub(r"\$(\w+)", lambda match: (defaults | variables)[match[1]], self.target["expr"])


QUERIES = [Query(f"{name}/{target['refId']}", panel, target) for name, panel in PANELS.items() for target in panel["targets"]]


def query_named(name: str) -> Query:
    (query,) = (query for query in QUERIES if query.name == name)
    return query


# ------------------------------------------------------------------ units

GRAFANA_UNITS = {
    "seconds": {"s", "dtdurations"},
    "bytes": {"bytes"},
    "ratio": {"percentunit"},
    "percent": {"percent"},
    "count": {"none", "short"},
    "count per second": {"ops", "reqps"},
    "timestamp in milliseconds": {"dateTimeFromNow"},
}
SUFFIX_UNITS = {
    "_timestamp_seconds": "timestamp",
    "_seconds": "seconds",
    "_seconds_sum": "seconds",
    "_bytes": "bytes",
    "_bytes_total": "bytes",
    "_ratio": "ratio",
    "_weight": "percent",
}
FUNCTION_UNITS = {"time": "timestamp", "histogram_quantile": "seconds", "count": "count", "group": "count", "count_over_time": "count"}
UNIT_PRESERVING = {"sum", "min", "max", "sort", "round", "scalar", "increase", "sum_over_time", "last_over_time"}
WITHOUT_EFFECT_ON_UNIT = re.compile(r"\{.*?\}|\[.*?\]|\b(by|without|on|ignoring) \(.*?\)|\boffset \S+?\b|\bbool\b|\n")


def unit_of(promql: str) -> str:
    """Return the unit of an expression. Without its selectors and modifiers, PromQL can be parsed as Python."""
    python = WITHOUT_EFFECT_ON_UNIT.sub(" ", promql).replace("unless", "and").replace(":", "_")
    return _unit(ast.parse(python, mode="eval").body)


def _unit(node: ast.expr) -> str:
    match node:
        case ast.Name(id=metric):
            return next((unit for suffix, unit in SUFFIX_UNITS.items() if metric.endswith(suffix)), "count")
        case ast.Call(func=ast.Name(id=function), args=arguments):
            return _function_unit(function, arguments)
        case ast.Compare(left=kept) | ast.BoolOp(op=ast.And(), values=[kept, *_]):
            return _unit(kept)
        case ast.BoolOp(values=alternatives):
            (unit,) = {_unit(alternative) for alternative in alternatives}
            return unit
        case ast.BinOp():
            return _arithmetic_unit(node)
    raise AssertionError(f"no rule for {ast.unparse(node)}")


def _function_unit(function: str, arguments: list[ast.expr]) -> str:
    if function in UNIT_PRESERVING:
        return _unit(arguments[0])
    if function == "rate":
        return f"{_unit(arguments[0])} per second"
    if function == "avg_over_time":  # the dashboards average only series of 0 and 1
        return {"count": "ratio"}[_unit(arguments[0])]
    return FUNCTION_UNITS[function]


def _arithmetic_unit(node: ast.BinOp) -> str:
    match node:
        case ast.BinOp(left=operand, op=ast.Mult(), right=ast.Constant(value=1000)):
            return f"{_unit(operand)} in milliseconds"
        case ast.BinOp(left=ast.Constant(), op=ast.Mult(), right=operand):
            return _unit(operand)
    left = _unit(node.left)
    right = _unit(node.right)
    if isinstance(node.op, ast.Div):
        means = {("seconds", "count"): "seconds", ("seconds per second", "count per second"): "seconds"}
        return "ratio" if left == right else means[left, right]
    assert isinstance(node.op, ast.Add | ast.Sub), ast.unparse(node)
    assert left == right, ast.unparse(node)
    return "seconds" if left == "timestamp" else left


def test_every_query_is_shown_in_the_unit_of_its_expression() -> None:
    units = {query.name: (unit_of(query.expression()), query.setting("unit")) for query in QUERIES}
    assert {name: (unit, shown) for name, (unit, shown) in units.items() if shown not in GRAFANA_UNITS[unit]} == {}


# ------------------------------------------------------------------ colours

NO_OR_YES = {0: "red", 1: "green"}
COLOURS: dict[str, dict[float | None, str]] = {
    "quorate/Writes": NO_OR_YES,
    "quorate/Failover possible": NO_OR_YES,
    "quorate/Paused": {0: "green", 1: "orange"},
    "quorate/Write availability": {0.9: "red", 0.995: "orange", 1: "green"},
    "quorate/Observed time": {0.5: "red", 0.95: "orange", 1: "green"},
    "quorate/Healthy members": NO_OR_YES,
    "quorate/Coordinator reachable": NO_OR_YES,
    "quorate/Open gates": NO_OR_YES,
    "quorate/Margin to the objectives": {-0.1: "red", 0: "green", 300: "green"},
    "quorate/Active site": {0: "blue", 1: "green"},
    "quorate/Site reachable": NO_OR_YES,
    "quorate/Site's coordinator reachable": NO_OR_YES,
    "quorate/Clients served": {0: "green", 1: "red"},
    "quorate/Proxies in sync": {0: "green", 1: "orange"},
    "quorate-checks/Availability": {0.9: "red", 0.995: "orange", 1: "green"},
    "quorate-checks/Observed time": {0.5: "red", 0.95: "orange", 1: "green"},
    "quorate-checks/Silences": {1: "blue"},
    "quorate-checks/Time left": {600: "red", 86400: "orange", None: "green"},
    "quorate-checks/Certificates expire in": {-1: "red", 86400: "red", 7 * 86400: "orange", 60 * 86400: "green"},
    "quorate-checks/Status code": {200: "green", 404: "orange", 503: "red"},
    "quorate-checks/Running": NO_OR_YES,
    **{f"quorate/{title}": {1: "text", 86400: "text"} for title in ("Leader", "Last leader change", "Firing alerts", "Versions")},
}
"""The colour that each panel must give to some of its values. None stands for no data."""

CHECK_COLOURS = {Status.HEALTHY: "green", Status.UNKNOWN: "orange", Status.DEGRADED: "orange", Status.UNHEALTHY: "red"}
NORMAL = {"leading", "following", "witnessing", "agreed"}
TRANSITIONAL = {"unformed", "promoting", "stepping_down", "rejoining", "recovering", "vacant", "silent", "switching"}
TOLERABLE = {"failsafe", "paused", "tilted", "even", "unlisted"}
NODE_COLOURS = {
    state: "green" if state in NORMAL else "orange" if state in TRANSITIONAL | TOLERABLE else "red"
    for state in (*Situation, *SentinelSituation)
}
STATE_COLOURS = {"quorate/State of each node": NODE_COLOURS, "quorate/Status": CHECK_COLOURS, "quorate-checks/State": CHECK_COLOURS}


def display(query: Query, value: float | None) -> tuple[str | None, str]:
    """Return the text that a mapping gives to the value, if any, and the value's colour without its shade."""
    mode = query.setting("color")["mode"]
    results = {}
    for mapping in query.setting("mappings") or ():
        options = mapping["options"]
        results |= {options["match"]: options["result"]} if mapping["type"] == "special" else options
    # A timeline that merges values by thresholds ignores its mappings.
    is_merged = query.panel["type"] == "state-timeline" and mode == "thresholds" and query.panel["options"].get("mergeValues", True)
    if not is_merged and (result := results.get(json.dumps(value))):
        return result["text"], result["color"].rpartition("-")[2]
    if mode == "fixed":
        return None, query.setting("color")["fixedColor"]
    assert mode == "thresholds"
    base, *steps = query.setting("thresholds")["steps"]
    return None, [base, *(step for step in steps if value is not None and value >= step["value"])][-1]["color"]


def queries_of(panel: str) -> list[Query]:
    return [query for query in QUERIES if query.panel is PANELS[panel]]


def test_every_coloured_panel_has_a_colour_mode_and_expected_colours() -> None:
    coloured = {name: panel for name, panel in PANELS.items() if panel["type"] not in {"timeseries", "table"}}
    assert [name for name, panel in coloured.items() if "color" not in panel["fieldConfig"]["defaults"]] == []
    assert coloured.keys() == COLOURS.keys() | STATE_COLOURS.keys()


@pytest.mark.parametrize("panel", COLOURS)
def test_good_and_bad_values_have_their_colours(panel: str) -> None:
    for query in queries_of(panel):
        assert {value: display(query, value)[1] for value in COLOURS[panel]} == COLOURS[panel]


@pytest.mark.parametrize("panel", STATE_COLOURS)
def test_every_state_has_its_name_and_colour(panel: str) -> None:
    (query,) = queries_of(panel)
    terms = re.findall(r'(?:(\d+) \* )?quorate_\w+\{[^}]*\b(?:state|situation)="(\w+)"', query.target["expr"])
    numbers = {state: int(factor or 1) for factor, state in terms}
    shown = {state: display(query, numbers.get(state, 0)) for state in STATE_COLOURS[panel]}
    assert shown == {state: (state, colour) for state, colour in STATE_COLOURS[panel].items()}


def test_timelines_show_their_states_as_text() -> None:
    assert [name for name, panel in PANELS.items() if panel.get("options", {}).get("showValue") == "never"] == []
    (gates,) = queries_of("quorate/Open gates")
    assert [display(gates, value)[0] for value in (0, 1)] == ["closed", "open"]


# ------------------------------------------------------------------ layout


def cells(panel: dict[str, Any]) -> Iterator[tuple[int, int]]:
    box = panel["gridPos"]
    return product(range(box["x"], box["x"] + box["w"]), range(box["y"], box["y"] + box["h"]))


@pytest.mark.parametrize("name", DASHBOARDS)
def test_panels_are_distinct_and_do_not_overlap(name: str) -> None:
    panels = DASHBOARDS[name]["panels"]
    areas = {panel["id"]: set(cells(panel)) for panel in panels}
    assert len(areas) == len({(panel["type"] == "row", panel["title"]) for panel in panels}) == len(panels)
    assert [(first, second) for first, second in combinations(areas, 2) if areas[first] & areas[second]] == []
    assert max(x for area in areas.values() for x, _ in area) == 23


def test_annotations_miss_no_event_between_the_steps_of_a_long_range() -> None:
    annotations = (each for dashboard in DASHBOARDS.values() for each in dashboard.get("annotations", {}).get("list", ()))
    expressions = [each["expr"] for each in annotations if "expr" in each]
    assert {window for expression in expressions for window in re.findall(r"\[(.*?)\]", expression)} == {"$__rate_interval"}


def test_every_query_uses_the_datasource_variable() -> None:
    sources = [source for query in QUERIES for source in (query.panel["datasource"], query.target.get("datasource")) if source]
    assert {source["uid"] for source in sources} == {"${datasource}"}
