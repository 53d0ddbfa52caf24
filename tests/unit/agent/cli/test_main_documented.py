"""Runs every `quorate` command that the manual shows against a responding agent. Other programs' commands are not run here."""

import re
import shlex
import subprocess
import sys
from collections.abc import Iterator, Mapping
from dataclasses import replace
from itertools import takewhile
from pathlib import Path

import pytest
import yaml

from agent.decision.memory import Memory
from agent.engines.rules import decide
from agent.group.disk.decision_recorder import build_record
from agent.monitoring.availability.report import Availability
from agent.toolkit.codec import dumps
from tests.unit.agent.cli.conftest import Run
from tests.unit.agent.reporting.samples import NOW, document, gate_closed, leading_view
from tests.unit.agent.web.fake_agent import FakeAgent

ROOT = Path(__file__).parents[4]
PAGES = ("README.md", "alerts/README.md", "tests/simulation/README.md", *sorted(f"docs/{page.name}" for page in ROOT.glob("docs/*.md")))
PROMPT_LINE = re.compile(r"^ *\$ (.+)$", re.MULTILINE)
INLINE_COMMAND = re.compile(r"`(quorate [a-z-]+[^`]*)`")
COMMAND_GROUPS = {"backup", "job", "config", "coordinator", "notify", "remediation"}
"""Commands that have subcommands."""
HELP_ONLY_COMMANDS = {
    *("job", "agent", "watchdog", "demo", "restart", "init", "create", "coordinator", "restore", "drill", "rollout", "traffic"),
}
"""Daemons, slow commands and commands that write, as well as any with --site. Only their options are checked; other tests run them."""
SUBSTITUTIONS: Mapping[str, str] = {
    **dict.fromkeys(("GROUP", "main", "cache", "redis-cache"), "pg-main"),
    **dict.fromkeys(("NAME", "runners-east", "west", "shop", "cache-*"), "answers"),
    "URL": "http://127.0.0.1:1/",
    "MEMBER": "pg2",
    "NODE": "pg1",
    "RUN": "r1",
    "CHANNEL": "ops",
}
"""Maps the names used in the manual to those in the test configuration."""

SECTIONS = """
gates: {ha: {needs: [answers, silent]}, answers: {needs: [answers]}}
ha: {primary: answers, secondary: silent, gate: ha}
alerts: {alertmanagers: ["http://192.0.2.41:9093"]}
remediations:
  shop-hangs: {matchers: [alertname=ShopDown], node: pg1, confirm: {answers: 1}, steps: [{restart: {container: shop}}]}
notifications: {ops: {webhook: {url: "http://127.0.0.1:1/"}}}
"""


def documented_commands(page: str) -> Iterator[str]:
    """Yield each command on the page, without its comment or output redirection."""
    text = (ROOT / page).read_text()
    for command in (*PROMPT_LINE.findall(text), *INLINE_COMMAND.findall(text)):
        yield re.split(r"\s+#\s|\s+>\s|\s&&\s", command)[0].strip()


COMMANDS = sorted({command for page in PAGES for command in documented_commands(page) if command.startswith("quorate ")})


def help_of(quorate: Run, command_names: list[str]) -> str:
    if command_names == ["watchdog"]:  # it replaces the process that runs it
        command = [sys.executable, "-m", "agent", "watchdog", "--help"]
        return subprocess.run(command, cwd=ROOT, check=True, capture_output=True, text=True).stdout
    result = quorate(*command_names, "--help")
    assert result.code == 0, result.err
    return result.out


@pytest.fixture
def path_substitutions(config: Path, fake_agent: FakeAgent, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Mapping[str, str]:
    """Set up an agent with everything that the manual refers to, and map the manual's file paths to local ones."""
    config.write_text(config.read_text().replace("on: [pg1]", "on: [pg1], labels: {team: shop}") + SECTIONS)
    fake_agent.document = replace(document(), gates=tuple(replace(gate_closed(), name=name, state="open") for name in ("ha", "answers")))
    fake_agent.availabilities = (Availability("check", "answers", "pg1", 0.5, 60, 60, 0, 0, 0, 1),)
    fake_agent.on_submit = lambda: fake_agent.swap_leader() if fake_agent.intents else None
    (tmp_path / "records").mkdir()
    view = leading_view()
    record = build_record(Memory(), view, NOW, decide(Memory(), view, NOW), 1_700_000_000.0)
    (tmp_path / "records" / "00000001-pg-main.json").write_bytes(dumps(record))
    (alert,) = re.findall(r"(?s)```json\n(.*?)```", (ROOT / "docs/remediations.md").read_text())
    (tmp_path / "alert.json").write_text(alert)
    monkeypatch.setenv("QUORATE_CONFIG", str(config))
    monkeypatch.setenv("QUORATE_NODE", "pg1")
    monkeypatch.chdir(tmp_path)  # some commands write files
    return {
        "/etc/quorate/quorate.yaml": str(config),
        "/var/lib/quorate/pg1/records": str(tmp_path / "records"),
        "alert.json": str(tmp_path / "alert.json"),
    }


@pytest.mark.parametrize("command", COMMANDS)
def test_documented_command_works(command: str, quorate: Run, path_substitutions: Mapping[str, str]) -> None:
    _, *args = shlex.split(command)
    command_names = list(takewhile(str.islower, args[:2])) if args[0] in COMMAND_GROUPS else args[:1]
    options = {arg for arg in args if arg.startswith("--")}
    if args[0] in HELP_ONLY_COMMANDS or "--site" in args or {*args} == {*command_names, *options}:  # or the manual only mentions it
        help_text = help_of(quorate, command_names)
        assert not {option for option in options if option not in help_text}
        assert "usage" in help_text.lower()
        return
    result = quorate(*(path_substitutions.get(arg, SUBSTITUTIONS.get(arg, arg)) for arg in args))
    assert result.code in (0, 1, 2), result.err
    assert "Usage" not in result.err


def test_minimal_documented_configuration_is_valid(quorate: Run, tmp_path: Path) -> None:
    page = (ROOT / "docs" / "configuration.md").read_text()
    file = tmp_path / "quorate.yaml"
    file.write_text(re.findall(r"```yaml\n(.*?)```", page, re.DOTALL)[0])
    result = quorate("config", "check", file)
    assert (result.code, result.out) == (0, f"{file} is valid (1 node, 1 check, 0 groups)\n")


def test_readme_excerpt_is_valid_within_a_complete_configuration(quorate: Run, tmp_path: Path) -> None:
    (excerpt,) = re.findall(r"```yaml\n(.*?)```", (ROOT / "README.md").read_text(), re.DOTALL)
    keys = yaml.safe_load(excerpt)
    example = yaml.safe_load((ROOT / "config/examples/postgres-three-hosts/quorate.yaml").read_text())
    keys["groups"]["pg-main"]["postgres"] = example["groups"]["pg-main"]["postgres"]
    file = tmp_path / "quorate.yaml"
    file.write_text(yaml.safe_dump(example | keys))
    result = quorate("config", "check", file)
    assert (result.code, result.out) == (0, f"{file} is valid (3 nodes, 2 checks, 1 group)\n")
