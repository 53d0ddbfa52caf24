"""A helper that runs `quorate init --from` without writing its result, and a sample file of each format."""

import re
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from agent.configuration.loader import parse
from agent.configuration.parsing.document import read_document
from agent.setup import assembly
from agent.setup.draft import Draft
from agent.setup.render import render_configuration
from agent.toolkit.errors import ConfigurationError
from tests.unit.agent.preconditions.running import file_findings

SAMPLES = {
    "patroni": """\
# first member
scope: shop
name: pg1
restapi:
  connect_address: 192.0.2.11:8008
bootstrap:
  dcs:
    ttl: 20
    loop_wait: 5
    synchronous_mode: true
postgresql:
  connect_address: 192.0.2.11:5433
  data_dir: /nonexistent/Shop
  authentication:
    replication:
      username: repl
      password: Geheim-ü
      sslmode: verify-ca
""",
    "keepalived": """\
# first member
vrrp_script web {
  script "/usr/local/bin/Web-ok ü"
  interval 2
}
vrrp_instance front {
  interface eth0
  priority 150
  nopreempt
  unicast_src_ip 192.0.2.11
  unicast_peer {
    192.0.2.12
  }
  virtual_ipaddress {
    192.0.2.100/24 dev eth1
  }
  track_script {
    web
  }
}
""",
    "sentinel": """\
# first member
bind 192.0.2.11
port 26380
requirepass Geheim-ü
sentinel monitor Cache 192.0.2.11 6380 2
sentinel known-replica Cache 192.0.2.12 6380
""",
    "repmgr": """\
# first member
node_name='pg1'
conninfo='host=192.0.2.11 user=repmgr password=Geheim-ü sslmode=require'
data_directory='/nonexistent/Shop'
priority=50
failover=automatic
""",
    "image": """\
# first member
REPMGR_PARTNER_NODES=pg-0,pg-1
REPMGR_NODE_NAME=pg-0
REPMGR_PASSWORD=Geheim-ü
POSTGRESQL_NUM_SYNCHRONOUS_REPLICAS=1
""",
    "stack": """\
# first member
HA_CLUSTER_NODES=one=192.0.2.11,two=192.0.2.12
DATABASE_PRIMARY_URL=postgresql://app@192.0.2.11/shop
REDIS_SENTINEL_HOSTS=192.0.2.11,192.0.2.12
REDIS_MASTER_NAME=Cache
REDIS_SENTINEL_PASSWORD=Geheim-ü
""",
    "compose": """\
# first member
services:
  pg-0:
    environment:
      REPMGR_PARTNER_NODES: pg-0,pg-1
      REPMGR_NODE_NAME: pg-0
      REPMGR_PASSWORD: Geheim-ü
""",
}


@dataclass(frozen=True, slots=True)
class Imported:
    """The result of an import. `keys` is the generated file as the agent reads it, and `problems` lists its validation errors."""

    draft: Draft
    keys: Any
    problems: tuple[str, ...]

    @property
    def group(self) -> Any:
        (group,) = self.keys["groups"].values()
        return group

    @property
    def addresses(self) -> dict[str, str | None]:
        return {name: node.get("address") for name, node in self.keys["nodes"].items()}

    @property
    def remarks(self) -> set[str]:
        """Return the names of all settings that the import's remarks mention."""
        return {setting for _, remark in self.draft.remarks for setting in remark.setting.split(", ")}

    @property
    def warnings(self) -> set[str]:
        return {setting for _, remark in self.draft.remarks if remark.is_warning for setting in remark.setting.split(", ")}

    def password(self, login: Any) -> str:
        return self.draft.secrets[Path(login["password_file"]).name]


def _tool_of(content: str | bytes) -> str:
    """Return the format of a test's file, so that a test need not name it."""
    words = {"compose": "^services:", "keepalived": "vrrp_|global_defs", "sentinel": "^sentinel ", "repmgr": "^conninfo", "env": r"^\w+="}
    return next((tool for tool, pattern in words.items() if re.search(pattern, str(content), re.MULTILINE)), "patroni")


def imported(directory: Path, *contents: str | bytes, tool: str = "", **options: Any) -> Imported:
    """Import the files in this order on the node `here`. Raises the errors that the command would report."""
    paths = [directory / f"file{number}" for number in range(len(contents))]
    for path, content in zip(paths, contents, strict=True):
        path.write_bytes(content if isinstance(content, bytes) else content.encode())
    sources = tuple(Path(f"{tool or _tool_of(content)}:{path}") for path, content in zip(paths, contents, strict=True))
    init_options = assembly.InitOptions(**{"node": "here", "sources": sources, **options})
    draft, _ = assembly.discover(init_options)
    assembly.complete(draft, init_options, directory)
    text = render_configuration(draft.keys)
    try:
        configuration = parse(text, "quorate.yaml", {})
    except ConfigurationError as error:
        return Imported(draft, draft.keys, error.problems)
    assert file_findings(configuration) == [], "init must write nothing that `status` warns of"
    return Imported(draft, read_document(text, {}).values, ())


def refusal(directory: Path, *contents: str | bytes, **options: Any) -> str:
    """Return the single error with which the files are rejected."""
    try:
        imported(directory, *contents, **options)
    except ConfigurationError as error:
        (problem,) = error.problems
        return problem.replace(f"{directory}/", "")
    raise AssertionError("the files were imported")
