from pathlib import Path

import pytest

from agent.configuration.loader import parse
from agent.configuration.restart_only import refuse_restart_only
from agent.toolkit.errors import ConfigurationError

EXAMPLE = Path(__file__).parents[4] / "config/examples/postgres-three-hosts/quorate.yaml"
TEXT = EXAMPLE.read_text(encoding="utf-8")


def test_what_a_running_agent_can_take_is_no_trouble() -> None:
    refuse_restart_only(parse(TEXT, "f", {}), parse(TEXT + "\ndefaults: {every: 7s}\n", "f", {}))


def test_what_it_was_built_from_takes_a_restart_and_is_named() -> None:
    changed = TEXT.replace("192.0.2.12:8480", "192.0.2.12:8490")
    assert changed != TEXT
    with pytest.raises(ConfigurationError, match=r"^changing nodes\.pg2\.api requires a restart"):
        refuse_restart_only(parse(TEXT, "f", {}), parse(changed, "f", {}))
