from pathlib import Path

import pytest
from typer.testing import CliRunner

from agent.cli.commands.config_commands import app
from tests.site_files import THREE_SITES, TWO_SITES, edited

SAME_SITE = {"other_site": "same_site"}
NO_WITNESS = {"    witnesses: [n1]\n": ""}
SERVERS_IN_TWO = {"203.0.113.11:8500": "192.0.2.12:8500"}


def run_config_check(directory: Path, text: str, changes: dict[str, str]) -> tuple[list[str], list[str]]:
    (directory / "q.yaml").write_text(edited(text, changes))
    result = CliRunner().invoke(app, ["check", str(directory / "q.yaml")])
    assert result.exit_code == 0, result.exception
    return result.stdout.splitlines(), [line.partition("warning: ")[2] for line in result.stderr.splitlines()]


@pytest.mark.parametrize(
    ("text", "changes", "site", "expected"),
    [
        (TWO_SITES, {}, "east", "`quorate recover --site west --assume-down east`"),
        (TWO_SITES, {}, "west", "`quorate recover --site east --assume-down west`"),
        (THREE_SITES, {}, "east", "automatic failover after about 66 s, which loses no acknowledged write"),
        (THREE_SITES, {}, "north", "the primary continues"),
        (THREE_SITES, SAME_SITE, "east", "`quorate failover pg --to w1`"),
        (THREE_SITES, SAME_SITE | {"e2: {}, ": ""}, "east", "loses no acknowledged write"),
        (THREE_SITES, {"durability: sync": "durability: async\n    max_lag: 2MiB"}, "west", "may lose 2.0 MiB"),
        (THREE_SITES, NO_WITNESS, "west", "until you run `quorate recover pg --site east --assume-down west`"),
        (THREE_SITES, SERVERS_IN_TWO, "east", "new Consul and run `quorate recover pg --site west --assume-down east`"),
        (THREE_SITES, {", w1: {}, w2: {}": ""}, "east", "down until the site returns"),
    ],
)
def test_config_check_explains_the_loss_of_each_site(tmp_path: Path, text: str, changes: dict[str, str], site: str, expected: str) -> None:
    lines, _ = run_config_check(tmp_path, text, changes)
    assert expected in lines[lines.index(f"If site {site} is lost:") + 1]


@pytest.mark.parametrize(
    ("text", "changes", "expected"),
    [
        (TWO_SITES, {}, []),
        (TWO_SITES, {", w2: {}": ""}, ["group pg: west has no second member"]),
        (TWO_SITES, {"192.0.2.11:8500": "127.0.0.1:8500"}, ["coordination.consul.sites.east: the nodes of the other site"]),
        (THREE_SITES, {}, []),
        (THREE_SITES, SERVERS_IN_TWO, ["site east has 2 of the 3 URLs"]),
        (THREE_SITES, NO_WITNESS, ["group pg: its nodes are in only two sites"]),
        (THREE_SITES, {", w2: {}": ""}, ["group pg: site east has 2 of the 4 voters"]),
        (THREE_SITES, {", w1: {}, w2: {}": ""}, ["group pg: all members are in site east"]),
        (THREE_SITES, {'12:8480", site: west': '12:8480", site: wset'}, ["group pg: west and wset"]),
        (THREE_SITES, {", w2: {}": "", "[n1]": "[n1, w2]", '12:8480", site: west': '12:8480", site: wes'}, ["group pg: sites north, wes"]),
    ],
)
def test_config_check_warns_about_risky_site_layouts(tmp_path: Path, text: str, changes: dict[str, str], expected: list[str]) -> None:
    _, warnings = run_config_check(tmp_path, text, changes)
    assert len(warnings) == len(expected), warnings
    assert [line[: len(prefix)] for line, prefix in zip(warnings, expected, strict=True)] == expected
