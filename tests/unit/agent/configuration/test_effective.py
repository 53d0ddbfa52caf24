from pathlib import Path

import pytest
import yaml

from agent.configuration.effective import effective_configuration
from agent.configuration.loader import load, parse
from tests.unit.agent.preconditions.running import file_findings

CONFIG = Path(__file__).parents[4] / "config"
EXAMPLES = [CONFIG / "quorate.yaml", *sorted((CONFIG / "examples").glob("*/quorate.yaml"))]
BACKUPS = {"postgres": {"pgbackrest": {}}, "redis": {"restic": {"repositories": ["/backups"], "env_file": "/restic.env"}}}


@pytest.mark.parametrize("file", EXAMPLES, ids=str)
def test_shown_configuration_parses_to_the_same_configuration(file: Path) -> None:
    tree = effective_configuration(load(file, {}))
    assert effective_configuration(parse(yaml.safe_dump(tree, sort_keys=False), "shown", {})) == tree


@pytest.mark.parametrize("file", EXAMPLES, ids=str)
def test_example_fails_no_precondition(file: Path) -> None:
    assert file_findings(load(file, {})) == []


def test_shown_configuration_has_defaults_filled_in_and_secrets_masked(base: str) -> None:
    text = base.replace("{socket_dir: /run/postgresql}", "{socket_dir: /run/postgresql, monitor: {user: eye, password: hunter2}}")
    checks = "defaults: {every: 7s}\nchecks:\n  pg: {type: postgres, dsn: host=/run, password: hunter2, fall: 1}\n"
    checks += "  web: {type: http, url: 'http://127.0.0.1/', headers: {X-Any: hunter2}}\n"
    tree = effective_configuration(parse(text + checks, "f", {}))
    assert "hunter2" not in str(tree)
    assert str(tree).count("********") == 4
    expected = {"every": "7s", "timeout": "2s", "rise": 2, "fall": 1, "slow_after": "5s", "max_lag": "16MiB"}
    assert isinstance(tree["checks"], dict)
    assert isinstance(tree["checks"]["pg"], dict)
    assert expected.items() <= tree["checks"]["pg"].items()
    group = tree["groups"]["pg-main"]  # type: ignore[index,call-overload]
    assert group["lease"] == {"ttl": "5s", "renew": "1s", "fence_budget": "500ms", "failsafe": True}  # type: ignore[index,call-overload]
    assert group["members"]["pg1"]["start_timeout"] == "1m"  # type: ignore[index,call-overload]


@pytest.mark.parametrize("example", ["postgres-three-hosts", "redis-three-hosts", "redis-sentinel", "traefik-pair"])
@pytest.mark.parametrize("has_backups", [False, True])
def test_effective_configuration_omits_the_restore_drill_without_backups(example: str, *, has_backups: bool) -> None:
    file = yaml.safe_load((CONFIG / "examples" / example / "quorate.yaml").read_text())
    ((name, group),) = file["groups"].items()
    file.pop("checks", None)  # YAML 1.1 would read the checks' key `on` as true
    group.get("service", {}).pop("health", None)
    group["drills"] = {}
    group.pop("backups", None)
    if has_backups and group["engine"] in BACKUPS:
        group["backups"] = BACKUPS[group["engine"]]
    tree = effective_configuration(parse(yaml.safe_dump(file, sort_keys=False), "f", {}))
    assert effective_configuration(parse(yaml.safe_dump(tree, sort_keys=False), "shown", {})) == tree
    assert ("restore" in tree["groups"][name]["drills"]) == ("backups" in group)  # type: ignore[index,call-overload,operator]
