"""Tests of what a new user does first, before there is a configuration."""

import json
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from agent.cli import options
from agent.cli.defaults import DEFAULT_FILE
from agent.configuration.loader import parse
from agent.toolkit import extras
from agent.toolkit.errors import ConfigurationError
from tests.plugins.left_out import does_not_apply
from tests.unit.agent.cli.conftest import Run, running_agent
from tests.unit.agent.web.fake_agent import FakeAgent


@pytest.fixture
def empty_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    if DEFAULT_FILE.exists():
        does_not_apply("this machine has a configuration")
    monkeypatch.chdir(tmp_path)


@pytest.mark.usefixtures("empty_directory")
@pytest.mark.parametrize("command", ["status", "check", "doctor", "uptime", "agent", "config check", "config reload"])
def test_command_without_a_configuration_says_how_to_begin(quorate: Run, command: str) -> None:
    result = quorate(*command.split())
    assert (result.code, options.NO_CONFIGURATION in result.err) == (78, True)


@pytest.mark.usefixtures("empty_directory")
def test_file_in_the_current_directory_is_used_unless_another_is_named(quorate: Run) -> None:
    Path("quorate.yaml").write_text("checks: {closed: {type: tcp, address: '127.0.0.1:1'}}")
    assert [quorate(*command).code for command in (("config", "check"), ("check",), ("check", "--config", DEFAULT_FILE))] == [0, 2, 78]


def test_url_is_checked_without_a_configuration(quorate: Run) -> None:
    with running_agent(FakeAgent()) as port:
        result = quorate("check", f"http://127.0.0.1:{port}/livez?a=${{B}}&c=$$", f"http://127.0.0.1:{port}/absent", "-o", "json")
    checks = json.loads(result.out)["checks"]
    assert (result.code, [check["facts"]["status_code"] for check in checks]) == (2, [200, 404])
    assert [quorate("check", url).code for url in ("https://anna:secret@127.0.0.1:1/", "ftp://127.0.0.1/", "http://[")] == [64] * 3


@pytest.mark.parametrize(
    ("typed", "offered"), [("quorate sw", "switchover"), ("quorate config check --n", "--node"), ("quorate config check quorate.y", "")]
)
def test_bash_completion_offers_commands_and_options(quorate: Run, typed: str, offered: str) -> None:
    program = Path(sys.executable).with_name("quorate")
    script = f'COMP_WORDS=({typed}); COMP_CWORD={len(typed.split()) - 1}; _quorate_completion "$0"; echo "${{COMPREPLY[*]}}"'
    script = quorate("completion", "bash").out + script
    result = subprocess.run(["/bin/bash", "-c", script, program], check=True, capture_output=True, text=True)
    assert (result.stdout.strip(), result.stderr) == (offered, "")


@pytest.mark.parametrize(
    ("tool", "program"),
    [
        ("pipx", ["pipx", "inject", "quorate"]),
        ("uv", ["uv", "pip", "install", "--python", sys.executable]),
        ("pip", [sys.executable, "-m", "pip", "install"]),
    ],
)
def test_advice_installs_an_extra_into_this_environment(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, tool: str, program: list[str]
) -> None:
    (tmp_path / "quorate").mkdir()
    (tmp_path / "quorate" / f"{tool}_metadata.json").touch()
    monkeypatch.setattr(sys, "prefix", str(tmp_path / "quorate"))
    monkeypatch.setattr(extras, "find_spec", lambda name: name if tool == name else None)
    assert shlex.split(extras.install_command("grpc")) == [*program, "h2<5,>=4.3"]


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        ("checks: {shop: {type: http, url: 'http://a/', interval: 5s}}", "did you mean every?"),
        ("checks: {My Shop: {type: http, url: 'http://a/'}}", "write my-shop"),
        ("checks: {shop: {type: http, url: 'http://a/', objective: 99.9}}", "such as 99.9%"),
    ],
)
def test_usual_mistake_gets_the_right_spelling(text: str, advice: str) -> None:
    with pytest.raises(ConfigurationError) as raised:
        parse(text, "quorate.yaml", {})
    assert [advice in problem for problem in raised.value.problems] == [True]


def test_weeks_and_cron_shortcuts_are_accepted() -> None:
    window = parse(
        "checks: {a: {type: tcp, address: 'a:1'}}\nmaintenance_windows: {w: {schedule: '@daily', duration: 1w, checks: [a]}}", "f", {}
    ).maintenance_windows["w"]
    assert (window.schedule, window.duration) == ("0 0 * * *", 604800)
