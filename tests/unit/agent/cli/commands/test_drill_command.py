import pytest

from agent.cli.errors import EXIT_USAGE
from agent.cli.main import run


@pytest.mark.parametrize("args", ["kill --repo 1", "switchover --allow-data-loss", "restore --now", "restore --repo 0", "reboot"])
def test_option_that_belongs_to_another_drill_type_is_a_usage_error(args: str) -> None:
    assert run(["drill", "main", *args.split(), "--config", "/nonexistent/quorate.yaml"]) == EXIT_USAGE


@pytest.mark.parametrize("args", ["", "main", "main kill --site west", "--site west --allow-data-loss", "--site west --repo 1"])
def test_either_a_drill_or_a_site_is_required_but_not_both(args: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["drill", *args.split(), "--config", "/nonexistent/quorate.yaml"]) == EXIT_USAGE
    assert "--site" in capsys.readouterr().err
