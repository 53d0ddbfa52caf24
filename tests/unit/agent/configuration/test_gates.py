"""Tests how valid gates become specs for the decision core. Invalid gates are covered by the examples bad/gate* and bad/ha*."""

from __future__ import annotations

import pytest

from agent.configuration.gate_references import check_of, gate_specs
from agent.configuration.gates import MAX_COMPONENTS
from agent.configuration.loader import parse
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
POOL = Component("east/main", ("n1", "n2"))
OTHER = Component("west/main", ("n2",))


def needs_of(needs: str, ha: str = "") -> Requirement:
    (spec,) = gate_specs(parse(f"{FILE}gates: {{ha: {{needs: {needs}}}}}\n{ha}", "f", {}))
    return spec.requirement


@pytest.mark.parametrize(
    ("written", "needs"),
    [
        ("[east, west, dns]", Requirement(3, (EAST, WEST, DNS))),
        ("[dns, {any: [east, west]}]", Requirement(2, (DNS, Requirement(1, (EAST, WEST))))),
        ("[{at_least: 2, of: [east, west, dns]}]", Requirement(1, (Requirement(2, (EAST, WEST, DNS)),))),
        (
            "[{any: [[east, east/main], [west, west/main]]}]",
            Requirement(1, (Requirement(1, (Requirement(2, (EAST, POOL)), Requirement(2, (WEST, OTHER)))),)),
        ),
    ],
)
def test_a_list_is_all_of_it(written: str, needs: Requirement) -> None:
    assert needs_of(written) == needs


@pytest.mark.parametrize(
    ("written", "needs"),
    [
        ("[east, west, east/main, west/main, dns]", Requirement(3, (EAST, POOL, DNS))),
        ("[{at_least: 3, of: [east, west, dns]}]", Requirement(1, (Requirement(2, (EAST, DNS)),))),
        ("[east, {any: [west, [west, west/main]]}]", Requirement(1, (EAST,))),
    ],
)
def test_without_ha_its_gate_leaves_the_secondary_out(written: str, needs: Requirement) -> None:
    off = "ha: {enabled: false, primary: east, secondary: west, gate: ha}"
    assert needs_of(written, off) == needs
    assert needs_of(written, off.replace("false", "true")) == needs_of(written)


def test_other_gates_need_the_secondary_all_the_same() -> None:
    text = f"{FILE}gates: {{ha: {{needs: [east]}}, b: {{needs: [west], hold: 5s, allow_degraded: true}}}}\n"
    specs = gate_specs(parse(f"{text}ha: {{enabled: false, primary: east, secondary: west, gate: ha}}", "f", {}))
    assert specs[0] == GateSpec("b", Requirement(1, (WEST,)), 5.0, allows_degraded=True)


def test_there_is_an_end_to_what_agents_tell_each_other(problems: Problems) -> None:
    def text(parts: int) -> str:
        return f"{FILE}gates: {{ha: {{needs: [{', '.join(f'east/p{number}' for number in range(parts))}]}}}}"

    assert problems(text(MAX_COMPONENTS)) == ()
    (problem,) = problems(text(MAX_COMPONENTS + 1))
    assert problem.startswith("7: gates: ")
    assert "more than 200" in problem


def test_the_check_of_a_part() -> None:
    assert (check_of("east"), check_of("east/main")) == ("east", "east")
