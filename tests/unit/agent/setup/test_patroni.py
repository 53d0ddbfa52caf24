"""patroni.yml."""

from __future__ import annotations

import pytest

from agent.setup import patroni
from agent.toolkit.errors import ConfigurationError

FILE = """\
scope: Shop
name: pg-a
restapi: {listen: 0.0.0.0:8008, connect_address: 192.0.2.11:8008}
consul: {host: 192.0.2.9:8500, scheme: https, token: t0k3n, register_service: "on"}
bootstrap:
  dcs: {ttl: 20, loop_wait: 5, maximum_lag_on_failover: 3000000, synchronous_mode: on, retry_timeout: 10}
  initdb: [data-checksums]
postgresql:
  listen: 0.0.0.0:5432
  connect_address: 192.0.2.10:5432
  connect_address: 192.0.2.11:5433
  data_dir: /srv/pg/
  bin_dir: /usr/lib/postgresql/15/bin/
  parameters: {unix_socket_directories: ".", shared_buffers: 1GB}
  authentication:
    superuser: {username: postgres, password: "s:u"}
    replication: {username: repl, password: "${REPL}"}
watchdog: {mode: required}
tags: {nofailover: false, failover_priority: 3, nosync: true}
"""


def test_what_it_says() -> None:
    reading = patroni.read(FILE)
    assert reading.keys["nodes"] == {"pg-a": {"address": "192.0.2.11", "api": "192.0.2.11:8008", "watchdog": {"device": "/dev/watchdog"}}}
    assert reading.keys["coordination"] == {"consul": {"url": "https://192.0.2.9:8500", "token_file": "/etc/quorate/consul.token"}}
    group = reading.keys["groups"]["shop"]
    assert group["members"]["pg-a"]["port"] == 5433, "of two equal keys the last one counts, as for Patroni"
    assert group["members"]["pg-a"]["priority"] == 300
    assert group["postgres"] == {
        "data_dir": "/srv/pg",
        "bin_dir": "/usr/lib/postgresql/15/bin",
        "socket_dir": "/srv/pg",
        "admin": {"user": "postgres", "password_file": "/etc/quorate/admin.password"},
        "replication": {"user": "repl", "password": "${REPL}"},
    }
    assert group["lease"] == {"ttl": "20s", "renew": "5s"}
    assert (group["max_lag"], group["durability"]) == ("3000000B", "sync")
    assert group["follows_leader"] == [{"consul_service": {"name": "shop"}}]
    assert reading.secrets == {"admin.password": "s:u", "consul.token": "t0k3n"}


def test_what_has_no_equal_is_named() -> None:
    told = {place for remark in patroni.read(FILE).remarks for place in remark.what.split(", ")}
    assert {"bootstrap.dcs.retry_timeout", "bootstrap.initdb", "postgresql.parameters.shared_buffers", "tags.nosync"} <= told
    assert "tags.nofailover" not in told


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        ("name: a\npostgresql: {}", "`scope` is missing"),
        ("scope: a\nname: b\npostgresql: {listen: x}", "`postgresql.data_dir` is missing"),
        ("scope: [", "line 1: invalid YAML"),
        ("- scope", "expected keys and values"),
        ("[" * 5000, "invalid YAML"),
    ],
)
def test_a_file_that_is_broken_or_partial_is_one_line(text: str, sentence: str) -> None:
    with pytest.raises(ConfigurationError, match=sentence) as caught:
        patroni.read(text)
    assert len(caught.value.problems) == 1
