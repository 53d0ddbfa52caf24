from pathlib import Path

import pytest

from agent.configuration.loader import parse
from agent.engines.redis.probe import RedisProbe
from agent.toolkit.errors import ConfigurationError

CONFIG_TEMPLATE = """\
coordination: {{local: {{path: /var/lib/q.sqlite}}}}
nodes: {{r1: {{}}}}
groups:
  cache:
    engine: redis
    members: {{r1: {{port: 1}}}}
    redis: {{data_dir: /srv/r1, config_file: /etc/r1.conf, monitor: {{user: watcher, password_file: {file}}}}}
"""


async def test_probe_needs_its_password_file_and_probes_only_configured_members(tmp_path: Path) -> None:
    file = tmp_path / "password"
    text = CONFIG_TEMPLATE.format(file=file)
    with pytest.raises(ConfigurationError, match="No such file"):
        RedisProbe(parse(text, "f", {}), "cache")
    file.write_text("hunter2\n")
    probe = RedisProbe(parse(text, "f", {}), "cache")
    assert await probe.probe_writable("r1", 1.0) == (False, "Redis at 127.0.0.1:1 refuses connections")
    assert await probe.probe_writable("r9", 1.0) == (None, "r9 is not a member of group cache in this node's configuration")
