import asyncio
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from agent.configuration.loader import parse
from agent.engines.postgres.probe import PostgresProbe
from agent.toolkit.errors import ConfigurationError

CONFIG_TEMPLATE = """\
coordination: {{local: {{path: /var/lib/q.sqlite}}}}
nodes:
  pg1: {{api: 127.0.0.1:8481}}
  pg2: {{api: 127.0.0.1:8482, address: "::1"}}
groups:
  pg-main:
    engine: postgres
    members:
      pg1: {{port: {port}, data_dir: /srv/pg1}}
      pg2: {{port: 5434, data_dir: /srv/pg2}}
    postgres:
      socket_dir: /run/postgresql
      database: app
      monitor: {{user: watcher, password_file: {file}}}
"""


@pytest.fixture
def silent_listener() -> Iterator[socket.socket]:
    """Yield a socket that accepts connections but never responds."""
    listener = socket.create_server(("127.0.0.1", 0))
    yield listener
    listener.close()


def make_probe(tmp_path: Path, port: int) -> PostgresProbe:
    file = tmp_path / "password"
    file.write_text("pw'\\ with = all\n")
    return PostgresProbe(parse(CONFIG_TEMPLATE.format(port=port, file=file), "f", {}), "pg-main")


def test_probe_targets_each_members_address_with_the_current_monitor_credentials(tmp_path: Path) -> None:
    probe = make_probe(tmp_path, 5433)
    targets = {name: probe.target(name) for name in ("pg1", "pg2")}
    assert {name: (target.host, target.port) for name, target in targets.items()} == {"pg1": ("127.0.0.1", 5433), "pg2": ("::1", 5434)}
    password = targets["pg1"].password
    assert password is not None
    assert password.get_secret_value() == "pw'\\ with = all"
    assert "user=watcher" in targets["pg1"].conninfo
    assert "dbname=app" in targets["pg1"].conninfo
    assert "pw" not in targets["pg1"].conninfo
    (tmp_path / "password").write_text("renewed")
    assert (renewed := probe.target("pg1").password) is not None
    assert renewed.get_secret_value() == "renewed"


async def test_server_that_refuses_connections_is_not_writable(tmp_path: Path) -> None:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        port = unused.getsockname()[1]
    writable, sentence = await make_probe(tmp_path, port).probe_writable("pg1", 5.0)
    assert (writable, sentence) == (False, f"Postgres at 127.0.0.1:{port} refuses connections")


async def test_unresponsive_server_times_out_and_is_not_writable(tmp_path: Path, silent_listener: socket.socket) -> None:
    async with asyncio.timeout(60):
        writable, sentence = await make_probe(tmp_path, silent_listener.getsockname()[1]).probe_writable("pg1", 0.1)
    assert writable is False
    assert sentence


async def test_writability_of_an_unconfigured_member_is_unknown(tmp_path: Path) -> None:
    """The holder's name comes from the lease, and this node's configuration file may be out of date."""
    writable, sentence = await make_probe(tmp_path, 5433).probe_writable("pg9", 1.0)
    assert (writable, sentence) == (None, "pg9 is not a member of group pg-main in this node's configuration")


def test_unreadable_password_file_gives_one_configuration_error(tmp_path: Path) -> None:
    text = CONFIG_TEMPLATE.format(port=5433, file=tmp_path / "none")
    with pytest.raises(ConfigurationError) as caught:
        PostgresProbe(parse(text, "f", {}), "pg-main")
    assert caught.value.problems == (f"cannot read {tmp_path}/none: No such file or directory",)
