from __future__ import annotations

import pytest

from agent.cli.errors import USAGE
from agent.cli.main import run


@pytest.mark.parametrize("words", ["kill --repo 1", "switchover --allow-data-loss", "restore --now", "restore --repo 0", "reboot"])
def test_an_option_of_another_drill_is_a_usage_error(words: str) -> None:
    assert run(["drill", "main", *words.split(), "--config", "/nonexistent/quorate.yaml"]) == USAGE


@pytest.mark.parametrize("words", ["", "main", "main kill --site west", "--site west --allow-data-loss", "--site west --repo 1"])
def test_either_a_drill_or_a_site_is_named(words: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["drill", *words.split(), "--config", "/nonexistent/quorate.yaml"]) == USAGE
    assert "--site" in capsys.readouterr().err
