from pathlib import Path

from agent.configuration.loader import load
from agent.engines.postgres.preflight import validate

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


async def test_stopped_server_gives_a_warning_but_no_error(tmp_path: Path) -> None:
    file = tmp_path / "quorate.yaml"
    file.write_text(CONFIG_TEMPLATE.format(folder=tmp_path))
    result = await validate(load(file, {}), "main", "pg1")
    assert result.errors == ()
    assert result.warnings == ("group main: Postgres is not running on this node, so its settings were not checked",)
