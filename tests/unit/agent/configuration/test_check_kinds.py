import pytest

import checks.loading
from agent.configuration import check_kinds
from agent.configuration.check_kinds import ignored_options, options_of, validate_options
from agent.configuration.loader import parse
from agent.configuration.model import CheckEntry
from agent.toolkit.errors import ConfigurationError
from checks.loading import KindUnavailable, load_kind


def test_check_options_use_the_model_of_the_check_type() -> None:
    options = options_of(CheckEntry.model_validate({"type": "tcp", "address": "127.0.0.1:80"}))
    assert type(options) is load_kind("tcp").options_model


def test_unknown_check_option_raises_configuration_error() -> None:
    with pytest.raises(ConfigurationError, match="tcp: unknown key"):
        options_of(CheckEntry.model_validate({"type": "tcp", "address": "127.0.0.1:80", "adres": "x"}))


def test_check_type_with_a_missing_library_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    def unavailable(kind: str) -> None:
        raise KindUnavailable(f"checks of type '{kind}' cannot be used: the Python package redis is not installed")

    monkeypatch.setattr(check_kinds, "load_kind_cached", unavailable)
    options, problems = validate_options("cache", CheckEntry(type="tcp"), {})
    assert options is None
    assert [problem.sentence for problem in problems] == ["checks of type 'tcp' cannot be used: the Python package redis is not installed"]
    assert checks.loading.known_kinds()


DEFAULTS = """\
nodes: {a: {}}
coordination: {local: {path: /var/lib/quorate/coordination.sqlite}}
alerts: {alertmanagers: ['http://127.0.0.1:9093']}
checks:
  disk: {type: storage, path: /srv}
  stated: {type: storage, path: /srv, level: liveness}
  web: {type: http, url: "http://127.0.0.1", requires: [disk]}
  certificate: {type: tls, address: "127.0.0.1:443"}
"""


def test_what_a_check_tests_does_not_depend_on_its_users() -> None:
    users = """\
gates: {deploy: {needs: [web, certificate]}}
groups: {edge: {engine: service, members: {a: {}}, service: {runs: everywhere, health: [disk]}}}
remediations: {fix: {matchers: [alertname=Down], node: a, confirm: {disk: 1}, steps: [{restart: {container: shop}}]}}
"""
    checks = parse(DEFAULTS + users, "quorate.yaml", {}).checks
    assert checks == parse(DEFAULTS, "quorate.yaml", {}).checks
    assert [entry.level for entry in checks.values()] == ["deep", "liveness", "readiness", "readiness"]


@pytest.mark.parametrize(
    ("entry", "ignored"),
    [
        ("type: postgres, level: liveness, dsn: host=db, role: primary, max_lag: 1MiB", {"role": "readiness", "max_lag": "deep"}),
        ("type: postgres, dsn: host=db, role: primary, max_lag: 1MiB", {}),
        ("type: postgres, level: liveness, dsn: host=db, role: any, min_standbys: 0, query: SELECT 1", {}),
        ("type: traefik, url: 'http://edge', level: readiness, routers: [a], certificates: [a.test]", {"certificates": "deep"}),
        ("type: storage, path: /, level: liveness, writes: true", {"writes": "readiness"}),
        ("type: http, url: 'https://shop', degraded_before_expiry: 1h", {}),
    ],
)
def test_options_that_the_level_ignores_are_found_in_a_file_that_loads(entry: str, ignored: dict[str, str]) -> None:
    assert dict(ignored_options(parse(f"checks: {{it: {{{entry}}}}}", "quorate.yaml", {}).checks["it"])) == ignored


@pytest.mark.parametrize(
    ("entry", "level"),
    [
        ("type: postgres, dsn: host=db, role: any, query: SELECT 1", "readiness"),
        ("type: postgres, dsn: host=db, role: primary", "readiness"),
        ("type: postgres, dsn: host=db, role: primary, max_lag: 1MiB", "deep"),
        ("type: cloudspace, cloudspace: east, provider: {type: kubernetes}", "readiness"),
        ("type: docker, container: shop, image: shop", "readiness"),
        ("type: ping, host: db", "liveness"),
        ("type: etcd, level: liveness, url: 'http://db'", "liveness"),
        ("type: http, url: 'https://shop', degraded_before_expiry: 1h", "readiness"),
    ],
)
def test_default_level_is_readiness_unless_an_option_needs_more(entry: str, level: str) -> None:
    assert parse(f"checks: {{it: {{{entry}}}}}", "quorate.yaml", {}).checks["it"].level == level


def test_severity_is_validated_unless_the_type_has_its_own(monkeypatch: pytest.MonkeyPatch) -> None:
    entry = CheckEntry.model_validate({"type": "tcp", "address": "127.0.0.1:80", "severity": "err"})
    assert [problem.path for problem in validate_options("log", entry, {})[1]] == [("checks", "log", "severity")]

    class Options(load_kind("tcp").options_model):
        severity: str = "notice"

    monkeypatch.setattr(load_kind("tcp"), "options_model", Options)
    assert options_of(entry).severity == "err"
    assert options_of(CheckEntry.model_validate({"type": "tcp", "address": "127.0.0.1:80"})).severity == "notice"
