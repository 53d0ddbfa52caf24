from pathlib import Path

import pytest

from actions.base import ActionError
from agent.configuration.loader import load
from agent.engines.postgres.leave import hand_back

CONFIG_TEMPLATE = """
state_dir: {folder}/state
coordination: {{local: {{path: {folder}/c.sqlite}}}}
nodes: {{pg1: {{api: "127.0.0.1:8481"}}, pg2: {{api: "127.0.0.1:8482"}}}}
groups:
  main:
    engine: postgres
    members:
      pg1: {{data_dir: {folder}/1, socket_dir: {folder}, port: 1}}
      pg2: {{data_dir: {folder}/2, socket_dir: {folder}, port: 2}}
"""


async def test_hand_back_fails_if_the_server_is_not_running(tmp_path: Path) -> None:
    """tests/lab/scenarios/quorate_leaves.yaml covers a running server."""
    file = tmp_path / "quorate.yaml"
    file.write_text(CONFIG_TEMPLATE.format(folder=tmp_path))
    with pytest.raises(ActionError, match="cannot connect to"):
        await hand_back(load(file, {}), "main", "pg1")
