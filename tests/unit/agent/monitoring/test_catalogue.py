from agent.configuration.loader import parse
from agent.configuration.model import Configuration
from agent.monitoring.catalogue import catalogue_of
from checks.base import Level
from checks.http import HttpCheck
from checks.tcp import TcpCheck
from tests.unit.agent.configuration.conftest import BASE

CHECKS = """\
defaults: {every: 7s, timeout: 3s, rise: 4, fall: 5}
checks:
  web: {type: http, url: "http://127.0.0.1:1/", every: 1s, timeout: 500ms, rise: 1, fall: 2, requires: [gate]}
  gate: {type: tcp, address: "127.0.0.1:1", on: [pg1, pg2]}
  far: {type: tcp, address: "127.0.0.1:2", on: [pg2]}
"""


def parse_checks(text: str = CHECKS) -> Configuration:
    return parse(BASE + text, "base.yaml", {})


def test_node_runs_checks_assigned_to_it_and_checks_assigned_to_no_node() -> None:
    configuration = parse_checks()
    assert [check.name for check in catalogue_of(configuration, "pg1")] == ["gate", "web"]
    assert [check.name for check in catalogue_of(configuration, "pg2")] == ["far", "gate", "web"]
    assert catalogue_of(parse(BASE, "f", {}), "pg1") == ()


def test_only_argument_restricts_the_catalogue() -> None:
    assert [check.name for check in catalogue_of(parse_checks(), "pg1", only=frozenset({"gate", "far"}))] == ["gate"]


def test_schedule_of_a_check_overrides_the_defaults() -> None:
    gate, web = catalogue_of(parse_checks(), "pg1")
    assert (gate.every_s, gate.timeout_s, gate.rise, gate.fall, gate.requires) == (7, 3, 4, 5, ())
    assert (web.every_s, web.timeout_s, web.rise, web.fall, web.requires) == (1, 0.5, 1, 2, ("gate",))


def test_each_check_is_built_with_its_type_and_options() -> None:
    gate, web = catalogue_of(parse_checks(), "pg1")
    assert isinstance(gate.check, TcpCheck)
    assert isinstance(web.check, HttpCheck)
    assert gate.check.level is Level.READINESS
    assert gate.check.options.address == "127.0.0.1:1"


def test_same_configuration_gives_an_equivalent_catalogue() -> None:
    for first, second in zip(catalogue_of(parse_checks(), "pg1"), catalogue_of(parse_checks(), "pg1"), strict=True):
        assert first.is_equivalent(second)
