from pathlib import Path

import pytest

from actions.base import ActionError
from agent.configuration.loader import load
from agent.engines.postgres.leave import hand_back
from tests.unit.agent.engines.postgres.test_preflight import FILE


async def test_a_server_that_does_not_run_is_not_handed_back(tmp_path: Path) -> None:
    """tests/lab/scenarios/quorate_leaves.yaml covers a running server."""
    file = tmp_path / "quorate.yaml"
    file.write_text(FILE.format(folder=tmp_path))
    with pytest.raises(ActionError, match="cannot connect to"):
        await hand_back(load(file, {}), "main", "pg1")
