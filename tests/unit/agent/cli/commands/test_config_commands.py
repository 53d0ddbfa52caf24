import json
from pathlib import Path

import pytest
import yaml
from typer.testing import CliRunner

from agent.cli.commands.config_commands import app
from agent.toolkit.errors import ConfigurationError, UsageError

CONFIG = Path(__file__).parents[5] / "config"
FILE = str(CONFIG / "examples/postgres-single-host/quorate.yaml")
BAD = str(Path(__file__).parents[2] / "configuration/bad/many_at_once.yaml")

SHIPPED = [CONFIG / "quorate.yaml", *sorted(CONFIG.glob("catalog/*.yaml")), *sorted(CONFIG.glob("examples/*/quorate.yaml"))]

runner = CliRunner()


def test_check_prints_one_line_for_a_valid_file() -> None:
    result = runner.invoke(app, ["check", FILE])
    assert (result.exit_code, result.stdout) == (0, f"{FILE} is valid (3 nodes, 4 checks, 1 group)\n")


@pytest.mark.parametrize("file", SHIPPED, ids=lambda file: str(file.relative_to(CONFIG)))
def test_every_shipped_config_is_valid_without_warnings(file: Path) -> None:
    result = runner.invoke(app, ["check", str(file)])
    assert (result.exit_code, result.stderr) == (0, "")
    *site_losses, verdict = result.stdout.splitlines()
    assert verdict.startswith(f"{file} is valid")
    assert bool(site_losses) == (file.parent.name in ("two-sites", "three-sites", "cloudspace-traffic"))


@pytest.mark.parametrize("command", ["check", "show"])
def test_invalid_file_raises_configuration_error_with_all_problems(command: str) -> None:
    result = runner.invoke(app, [command, BAD])
    assert isinstance(result.exception, ConfigurationError)
    assert len(result.exception.problems) > 10
    assert result.stdout == ""


def test_config_path_is_read_from_the_quorate_config_variable() -> None:
    assert runner.invoke(app, ["check"], env={"QUORATE_CONFIG": FILE}).exit_code == 0
    missing = runner.invoke(app, ["check"], env={"QUORATE_CONFIG": "/none/quorate.yaml"}).exception
    assert isinstance(missing, ConfigurationError)
    assert missing.problems == ("cannot read /none/quorate.yaml: No such file or directory",)


def test_check_with_node_reports_files_missing_on_this_host() -> None:
    assert runner.invoke(app, ["check", "--node", "node1", str(CONFIG / "examples/postgres-local-demo/quorate.yaml")]).exit_code == 0
    three_hosts_config = str(CONFIG / "examples/postgres-three-hosts/quorate.yaml")
    error = runner.invoke(app, ["check", "--node", "edge1", three_hosts_config]).exception
    assert isinstance(error, ConfigurationError)
    assert any("/etc/quorate/peer.key (api.peer_key_file: No such file or directory)" in problem for problem in error.problems)


@pytest.mark.parametrize(
    ("options", "reader"), [([], yaml.safe_load), (["--output", "json"], json.loads), (["-o", "yaml"], yaml.safe_load)]
)
def test_show_prints_the_effective_configuration(options: list[str], reader) -> None:
    tree = reader(runner.invoke(app, ["show", *options, FILE]).stdout)
    assert tree["groups"]["pg-main"]["members"]["pg1"]["port"] == 5433
    assert tree["defaults"]["every"] == "5s"


def test_invalid_option_gives_the_parsers_usage_exit_code_2() -> None:
    assert runner.invoke(app, ["show", "--output", "xml", FILE]).exit_code == 2


@pytest.mark.parametrize("command", ["check", "schema", "show"])
def test_each_command_has_an_example(command: str) -> None:
    assert f"Example: quorate config {command}" in runner.invoke(app, [command, "--help"]).stdout


@pytest.mark.parametrize("command", ["check", "show"])
@pytest.mark.parametrize("option", ["-c", "--config"])
def test_config_option_is_accepted_instead_of_the_file_argument(command: str, option: str) -> None:
    environment = {"QUORATE_CONFIG": BAD}
    result = runner.invoke(app, [command, option, FILE], env=environment)
    assert (result.exit_code, result.stdout) == (0, runner.invoke(app, [command, FILE], env=environment).stdout)
    assert isinstance(runner.invoke(app, [command, option, FILE, BAD]).exception, UsageError)


@pytest.mark.parametrize(("prefix", "warnings"), [("./quorate", 1), ("a/../b", 1), ("team.a/..b", 0)])
def test_prefix_that_consul_would_redirect_is_reported_and_not_fatal(tmp_path: Path, prefix: str, warnings: int) -> None:
    file = tmp_path / "quorate.yaml"
    file.write_text(f"coordination: {{consul: {{prefix: {prefix}}}}}\nnodes: {{a: {{address: 192.0.2.1}}}}\n")
    result = runner.invoke(app, ["check", str(file)])
    assert (result.exit_code, result.stderr.count("coordination.consul.prefix")) == (0, warnings)
