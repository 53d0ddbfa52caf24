from pathlib import Path

import pytest

from agent.configuration.loader import parse
from agent.configuration.restart_only import refuse_restart_only
from agent.toolkit.errors import ConfigurationError

EXAMPLE = Path(__file__).parents[4] / "config/examples/postgres-three-hosts/quorate.yaml"
TEXT = EXAMPLE.read_text(encoding="utf-8")


def test_reloadable_change_is_accepted() -> None:
    refuse_restart_only(parse(TEXT, "f", {}), parse(TEXT + "\ndefaults: {every: 7s}\n", "f", {}))


def test_change_that_needs_a_restart_is_rejected_and_named() -> None:
    changed = TEXT.replace("192.0.2.12:8480", "192.0.2.12:8490")
    assert changed != TEXT
    with pytest.raises(ConfigurationError, match=r"^changing nodes\.pg2\.api requires a restart"):
        refuse_restart_only(parse(TEXT, "f", {}), parse(changed, "f", {}))
