"""repmgr.conf, and the variables of images that run repmgr."""

from __future__ import annotations

import pytest

from agent.setup import repmgr
from agent.toolkit.errors import ConfigurationError

FILE = """\
# a comment
node_id = 2
node_name='pg b'   # behind the value
conninfo='host=192.0.2.12 port=5433 user=repmgr dbname=repmgr password=''p w'''
data_directory = /srv/pg
pg_bindir=/usr/lib/postgresql/15/bin/
priority=50
failover=manual
reconnect_attempts=5
unheard_of=1
"""


def test_what_it_says() -> None:
    reading = repmgr.read(FILE)
    assert reading.keys["nodes"] == {"pg-b": {"address": "192.0.2.12", "api": "192.0.2.12:8480"}}
    group = reading.keys["groups"]["postgres"]
    assert group["members"] == {"pg-b": {"port": 5433, "priority": 50}}
    assert group["postgres"]["data_dir"] == "/srv/pg"
    assert group["postgres"]["bin_dir"] == "/usr/lib/postgresql/15/bin"
    assert reading.secrets == {"replication.password": "p w"}
    assert {remark.what for remark in reading.remarks} == {"failover", "reconnect_attempts", "unheard_of"}


@pytest.mark.parametrize("priority", ["-1", "0"])
def test_who_never_leads(priority: str) -> None:
    text = f"cluster=test\nnode_name=a\nconninfo='host=a'\npriority={priority}"
    assert repmgr.read(text).keys["groups"]["test"]["members"]["a"]["nofailover"] is True


def test_of_an_image() -> None:
    reading = repmgr.read_environment(
        {
            "REPMGR_PARTNER_NODES": "pg-0,pg-1.example.test:5433",
            "REPMGR_NODE_NAME": "pg-0",
            "REPMGR_PASSWORD": "x",
            "POSTGRESQL_DATABASE": "d",
        }
    )
    assert reading.keys["nodes"]["pg-1"] == {"address": "pg-1.example.test", "api": "pg-1.example.test:8480"}
    assert reading.keys["groups"]["postgres"]["members"] == {"pg-0": {"port": 5432}, "pg-1": {"port": 5433}}
    assert reading.secrets == {"replication.password": "x"}
    assert [remark.what for remark in reading.remarks] == ["POSTGRESQL_DATABASE"]


@pytest.mark.parametrize(
    ("text", "sentence"),
    [("node_name=a", "`conninfo`"), ("conninfo='host=a'", "`node_name`"), ("node_name=a\nconninfo=a b", "not a valid connection")],
)
def test_what_is_missing_is_one_line(text: str, sentence: str) -> None:
    with pytest.raises(ConfigurationError, match=sentence):
        repmgr.read(text)
