"""Whose file it is."""

from __future__ import annotations

from pathlib import Path

import pytest

from agent.setup import sources
from agent.toolkit.errors import ConfigurationError

FILES = {
    "patroni.yml": "scope: a\nname: b\npostgresql: {data_dir: /d}\n",
    "keepalived.conf": "vrrp_instance A {\n virtual_ipaddress { 192.0.2.1/24 }\n}\n",
    "sentinel.conf": "sentinel monitor m 192.0.2.1 6379 2\n",
    "repmgr.conf": "node_name=a\nconninfo='host=a'\n",
    "repmgr.env": 'export REPMGR_PARTNER_NODES="a,b"\n',
    "stack.env": "REDIS_SENTINEL_HOSTS='192.0.2.1'\n",
}


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("name", FILES)
def test_each_is_known_by_what_is_in_it_however_it_was_saved(name: str, encoding: str, tmp_path: Path) -> None:
    file = tmp_path / "unnamed"
    file.write_bytes(FILES[name].replace("\n", "\r\n").encode(encoding))
    assert sources.read(file, "here").keys["groups"]


def test_another_file_is_one_line_that_names_it(tmp_path: Path) -> None:
    file = tmp_path / "hosts"
    file.write_text("127.0.0.1 localhost\n")
    with pytest.raises(ConfigurationError, match=f"{file}: unknown file format; expected patroni.yml"):
        sources.read(file, "here")


@pytest.mark.parametrize(
    "text",
    [
        "vrrp_instance A {\n priority $PRIO\n}",
        "vrrp_instance A {\n virtual_ipaddress { $VIP }\n}",
        'vrrp_instance A {\n notify_master "it\'s"\n}',
        "REPMGR_PARTNER_NODES=a\nPOSTGRESQL_PORT_NUMBER=x",
        "DATABASE_PRIMARY_URL=postgresql://app:hunter2/@192.0.2.1/shop",
    ],
)
def test_a_value_that_is_none_is_one_line_without_a_password(text: str, tmp_path: Path) -> None:
    file = tmp_path / "file"
    file.write_text(text)
    with pytest.raises(ConfigurationError, match=f"^{file}: ") as caught:
        sources.read(file, "here")
    assert "hunter2" not in str(caught.value)
