from pathlib import Path

import pytest

from actions.base import ActionError
from agent.configuration.loader import load
from agent.engines.postgres.leave import hand_back
from tests.unit.agent.engines.postgres.test_preflight import CONFIG_TEMPLATE


async def test_hand_back_fails_if_the_server_is_not_running(tmp_path: Path) -> None:
    """tests/lab/scenarios/quorate_leaves.yaml covers a running server."""
    file = tmp_path / "quorate.yaml"
    file.write_text(CONFIG_TEMPLATE.format(folder=tmp_path))
    with pytest.raises(ActionError, match="cannot connect to"):
        await hand_back(load(file, {}), "main", "pg1")
