import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import typer

from agent import __version__
from agent.cli import main
from agent.cli.command_table import COMMANDS
from agent.cli.errors import NoAgentReachable, Refused
from agent.toolkit.errors import AlreadyRunning, ConfigurationError, CoordinationError, CoordinationRefused, UsageError
from tests.unit.agent.cli.conftest import Run

pytestmark = pytest.mark.slow


def commands() -> Iterator[list[str]]:
    def command_paths(app: typer.Typer, path: list[str]) -> Iterator[list[str]]:
        for command in app.registered_commands:
            assert command.callback is not None
            yield [*path, command.name or command.callback.__name__]
        for group in app.registered_groups:
            assert group.typer_instance is not None
            yield from command_paths(group.typer_instance, path if not isinstance(group.name, str) else [*path, group.name])

    return command_paths(main._app(COMMANDS), [])


def test_all_public_commands_are_registered() -> None:
    actual = {" ".join(command) for command in commands()}
    expected = {
        "agent",
        "watchdog",
        "check",
        "status",
        "explain",
        "history",
        "switchover",
        "pause",
        "resume",
        "restart",
        "leave",
        "demo",
        "replay",
    }
    assert expected | {"config check", "config show", "config schema"} <= actual


@pytest.mark.parametrize("command", [c for c in commands() if c != ["watchdog"]], ids=" ".join)
def test_every_command_has_help_with_an_example(command: list[str], quorate: Run) -> None:
    result = quorate(*command, "--help")
    assert result.code == 0
    assert "Example: quorate " + " ".join(command) in result.out
    assert result.err == ""


def test_version_option_prints_the_version(quorate: Run) -> None:
    assert quorate("--version").out == f"quorate {__version__}\n"


@pytest.mark.parametrize(
    ("argv", "sentence"),
    [
        (["bogus"], "No such command 'bogus'"),
        (["status", "--bogus"], "No such option"),
        (["switchover"], "expected GROUP, or --site for all groups (see: quorate switchover --help)"),
        (["pause"], "Missing argument 'GROUP'. (see: quorate pause --help)"),
        (["status", "--output", "xml"], "quorate status --help"),
    ],
)
def test_usage_error_prints_one_line(argv: list[str], sentence: str, quorate: Run) -> None:
    result = quorate(*argv)
    assert (result.code, result.out, result.err.count("\n")) == (64, "", 1)
    assert sentence in result.err


def test_without_a_command_the_help_is_shown(quorate: Run) -> None:
    result = quorate()
    assert result.code == 64
    assert result.err.startswith("Usage: quorate")
    assert "switchover" in result.err


def test_invalid_config_prints_all_its_problems(quorate: Run, tmp_path: Path) -> None:
    file = tmp_path / "quorate.yaml"
    file.write_text("nodes: {pg1: {adress: x}}\ncoordination: {}\n")
    result = quorate("status", "--config", file)
    assert (result.code, result.out) == (78, "")
    assert all(line.startswith(f"{file}:") for line in result.err.splitlines())
    assert "address" in result.err


@pytest.mark.parametrize(
    ("error", "code"),
    [
        (ConfigurationError(("a:1: b",)), 78),
        (UsageError("x"), 64),
        (Refused("x"), 1),
        (AlreadyRunning("x"), 1),
        (CoordinationRefused("x"), 1),
        (CoordinationError("x"), 3),
        (NoAgentReachable("x"), 3),
        (KeyboardInterrupt(), 130),
        (typer.Abort(), 130),
        (BrokenPipeError(), 1),
        (typer.Exit(2), 2),
    ],
)
def test_exceptions_map_to_exit_codes(error: BaseException, code: int, monkeypatch: pytest.MonkeyPatch, quorate: Run) -> None:
    app = typer.Typer()

    @app.command()
    def fails() -> None:
        raise error

    monkeypatch.setattr(main, "_app", lambda _: app)
    result = quorate()
    assert result.code == code
    assert result.err.count("\n") == (0 if code in (130, 2) or isinstance(error, BrokenPipeError) else 1)


def test_help_imports_no_slow_libraries() -> None:
    program = (
        "import sys; from agent.cli.main import run; run(['--help']); "
        "slow = {'psycopg', 'aiohttp', 'rich', 'prometheus_client', 'structlog'} & set(sys.modules); sys.exit(', '.join(sorted(slow)) or 0)"
    )
    process = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=240, check=False)
    assert (process.returncode, process.stderr) == (0, "")


@pytest.mark.extended
def test_real_process_exits_0_on_success_64_on_bad_usage_and_78_on_bad_config(tmp_path: Path) -> None:
    def code(*argv: str) -> int:
        return subprocess.run([sys.executable, "-m", "agent", *argv], capture_output=True, timeout=240, check=False).returncode

    assert code("--version") == 0
    assert code("bogus") == 64
    assert code("check", "--config", str(tmp_path / "nowhere.yaml")) == 78


@pytest.mark.extended
@pytest.mark.parametrize(("is_terminal", "expected"), [(False, "café € full".encode()), (True, b"caf\xe9 ? full")])
def test_text_that_the_locale_cannot_encode_is_printed_and_keeps_the_exit_code(tmp_path: Path, is_terminal: bool, expected: bytes) -> None:
    (tmp_path / "message").write_text("café € full")
    (tmp_path / "quorate.yaml").write_text(f"checks: {{disk: {{type: exec, command: [sh, -c, 'cat \"{tmp_path}/message\"; exit 2']}}}}")
    command = [sys.executable, "-m", "agent", "check", "--config", str(tmp_path / "quorate.yaml"), "--output", "nagios"]
    read_fd, write_fd = os.openpty() if is_terminal else os.pipe()
    with os.fdopen(read_fd, "rb") as reader, os.fdopen(write_fd, "wb") as writer:
        environment = os.environ | {"PYTHONIOENCODING": "iso-8859-1"}
        process = subprocess.run(command, stdout=writer, stderr=subprocess.PIPE, env=environment, timeout=240, check=False)
        assert (process.returncode, process.stderr) == (2, b"")
        assert expected in reader.read1()


UNFLUSHED = "import sys; from agent.cli import main; main._app = lambda _: lambda *_, **__: print('x'); sys.exit(main.run([]))"


@pytest.mark.extended
@pytest.mark.parametrize(
    "argv", [["-m", "agent", "config", "schema"], ["-m", "agent", "--help"], ["-c", UNFLUSHED]], ids=["long", "help", "unflushed"]
)
def test_closed_output_pipe_prints_no_traceback(argv: list[str]) -> None:
    read_fd, write_fd = os.pipe()
    os.close(read_fd)
    with os.fdopen(write_fd, "wb") as closed_pipe:
        process = subprocess.run([sys.executable, *argv], stdout=closed_pipe, stderr=subprocess.PIPE, timeout=240, check=False)
    assert (process.returncode, process.stderr) == (1, b"")


@pytest.mark.extended
def test_command_table_matches_the_command_modules() -> None:
    files = [path.stem for path in Path(main.__file__).parent.rglob("*.py") if "\napp = typer.Typer(" in path.read_text()]
    assert {command.module for command in COMMANDS} == set(files)
    summaries = {name: command.get_short_help_str(limit=200) for name, command in main.full_command_group().commands.items()}
    assert {command.name: command.summary for command in COMMANDS} == summaries
    for command in COMMANDS:
        assert command.name in typer.main.get_group(main._app((command,))).commands


def test_the_help_has_every_summary_in_full(quorate: Run) -> None:
    help_text = " ".join(quorate("--help").out.split())
    assert [command.name for command in COMMANDS if f"{command.name} {command.summary}" not in help_text] == []


def test_packages_in_the_working_directory_are_not_taken_for_ours(tmp_path):
    for name in ("agent", "checks", "actions"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "__init__.py").write_text("raise SystemExit('the package of another project')")
    command = [sys.executable, "-m", "quorate", "config", "schema"]
    result = subprocess.run(command, check=False, capture_output=True, text=True, cwd=tmp_path, timeout=240)
    assert (result.returncode, result.stderr) == (0, "")
