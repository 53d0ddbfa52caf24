"""Tests how valid gates become specs for the decision core. Invalid gates are covered by the examples bad/gate* and bad/ha*."""

import pytest

from agent.configuration.loader import parse
from agent.configuration.references.gate_references import check_of, gate_specs
from agent.configuration.sections.gates import MAX_COMPONENTS
from agent.policies.gates import Component, GateSpec, Requirement
from tests.unit.agent.configuration.conftest import Problems

FILE = """\
coordination: {local: {path: /c}}
nodes: {n1: {}, n2: {api: "127.0.0.1:8481"}}
checks:
  east: {type: tcp, address: "127.0.0.1:1"}
  west: {type: tcp, address: "127.0.0.1:2", on: [n2]}
  dns: {type: tcp, address: "127.0.0.1:3", on: [n1]}
"""
EAST = Component("east", ("n1", "n2"))
WEST = Component("west", ("n2",))
DNS = Component("dns", ("n1",))
EAST_POOL = Component("east/main", ("n1", "n2"))
WEST_POOL = Component("west/main", ("n2",))


def needs_of(needs: str, ha: str = "") -> Requirement:
    (spec,) = gate_specs(parse(f"{FILE}gates: {{ha: {{needs: {needs}}}}}\n{ha}", "f", {}))
    return spec.requirement


@pytest.mark.parametrize(
    ("yaml_text", "needs"),
    [
        ("[east, west, dns]", Requirement(3, (EAST, WEST, DNS))),
        ("[dns, {any: [east, west]}]", Requirement(2, (DNS, Requirement(1, (EAST, WEST))))),
        ("[{at_least: 2, of: [east, west, dns]}]", Requirement(1, (Requirement(2, (EAST, WEST, DNS)),))),
        (
            "[{any: [[east, east/main], [west, west/main]]}]",
            Requirement(1, (Requirement(1, (Requirement(2, (EAST, EAST_POOL)), Requirement(2, (WEST, WEST_POOL)))),)),
        ),
    ],
)
def test_needs_are_parsed_as_all_any_or_at_least(yaml_text: str, needs: Requirement) -> None:
    assert needs_of(yaml_text) == needs


@pytest.mark.parametrize(
    ("yaml_text", "needs"),
    [
        ("[east, west, east/main, west/main, dns]", Requirement(3, (EAST, EAST_POOL, DNS))),
        ("[{at_least: 3, of: [east, west, dns]}]", Requirement(1, (Requirement(2, (EAST, DNS)),))),
        ("[east, {any: [west, [west, west/main]]}]", Requirement(1, (EAST,))),
    ],
)
def test_ha_gate_ignores_the_secondary_when_ha_is_disabled(yaml_text: str, needs: Requirement) -> None:
    ha_disabled = "ha: {enabled: false, primary: east, secondary: west, gate: ha}"
    assert needs_of(yaml_text, ha_disabled) == needs
    assert needs_of(yaml_text, ha_disabled.replace("false", "true")) == needs_of(yaml_text)


def test_other_gates_still_need_the_secondary_when_ha_is_disabled() -> None:
    text = f"{FILE}gates: {{ha: {{needs: [east]}}, b: {{needs: [west], hold: 5s, allow_degraded: true}}}}\n"
    specs = gate_specs(parse(f"{text}ha: {{enabled: false, primary: east, secondary: west, gate: ha}}", "f", {}))
    assert specs[0] == GateSpec("b", Requirement(1, (WEST,)), 5.0, allows_degraded=True)


def test_number_of_gate_components_is_limited(problems: Problems) -> None:
    def text(parts: int) -> str:
        return f"{FILE}gates: {{ha: {{needs: [{', '.join(f'east/p{number}' for number in range(parts))}]}}}}"

    assert problems(text(MAX_COMPONENTS)) == ()
    (problem,) = problems(text(MAX_COMPONENTS + 1))
    assert problem.startswith("7: gates: ")
    assert "more than 200" in problem


def test_check_name_is_extracted_from_a_component_name() -> None:
    assert (check_of("east"), check_of("east/main")) == ("east", "east")
