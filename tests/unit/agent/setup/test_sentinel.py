"""sentinel.conf."""

from __future__ import annotations

import pytest

from agent.setup import sentinel
from agent.toolkit.errors import ConfigurationError

FILE = """\
bind 192.0.2.21 127.0.0.1
port 26380
requirepass "s e"
sentinel monitor Cache 192.0.2.31 6380 2
sentinel auth-pass Cache {x,~
sentinel known-replica Cache 192.0.2.32 6380
sentinel known-sentinel Cache 192.0.2.22 26379 d72f
"""


def test_what_it_says() -> None:
    reading = sentinel.read(FILE)
    group = reading.keys["groups"]["cache"]
    assert group["members"] == {"redis-192-0-2-31": {"port": 6380}, "redis-192-0-2-32": {"port": 6380}}
    assert group["sentinel"] == {
        "sentinels": ["192.0.2.21:26380", "192.0.2.22:26379"],
        "master": "Cache",
        "password_file": "/etc/quorate/sentinel.password",
    }
    assert reading.secrets == {"sentinel.password": "s e"}
    assert [remark.what for remark in reading.remarks] == ["sentinel auth-pass"]


def test_tls_and_what_the_file_does_not_know() -> None:
    text = "tls-port 26380\ntls-ca-cert-file /ca\ntls-cert-file /c\ntls-key-file /k\nsentinel monitor m redis.example.test 6379 1"
    reading = sentinel.read(text)
    assert reading.keys["groups"]["m"]["sentinel"]["tls"] == {"ca": "/ca", "cert": "/c", "key": "/k"}
    assert {remark.what for remark in reading.remarks} == {"port"}
    without = sentinel.read(text + "\ntls-auth-clients no")
    assert without.keys["groups"]["m"]["sentinel"]["tls"] == {"ca": "/ca"}


def test_a_broken_line_is_named() -> None:
    with pytest.raises(ConfigurationError, match="line 2: expected sentinel monitor NAME ADDRESS PORT QUORUM"):
        sentinel.read("port 1\nsentinel monitor m 192.0.2.1")
    with pytest.raises(ConfigurationError, match="no `sentinel monitor`"):
        sentinel.read("port 26379")
