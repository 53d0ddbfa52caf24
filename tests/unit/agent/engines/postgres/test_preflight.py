from pathlib import Path

from agent.configuration.loader import load
from agent.engines.postgres.preflight import validate

FILE = """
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


async def test_servers_that_do_not_run_are_no_fault(tmp_path: Path) -> None:
    file = tmp_path / "quorate.yaml"
    file.write_text(FILE.format(folder=tmp_path))
    found = await validate(load(file, {}), "main", "pg1")
    assert found.errors == ()
    assert found.warnings == ("group main: Postgres is not running on this node, so its settings were not checked",)
