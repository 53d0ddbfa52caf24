"""keepalived.conf."""

from __future__ import annotations

import pytest

from agent.setup import keepalived
from agent.toolkit.errors import ConfigurationError

FILE = """\
vrrp_script chk { script "/usr/bin/pgrep haproxy"; interval 2; weight 2 }  # all on one line
vrrp_instance VI_1 {
  interface eth0
  priority 150
  advert_int 2
  unicast_src_ip 192.0.2.11
  unicast_peer { 192.0.2.12 }
  notify_master "/usr/local/bin/tell 'now master'"
  virtual_ipaddress {
    192.0.2.100/24 label eth0:db ! another comment
    192.0.2.101
    2001:db8::64 dev eth1
  }
  track_script{
    chk
  }
}
vrrp_instance VI_2 {
  interface eth0
  nopreempt
  virtual_ipaddress { 192.0.2.200/24 }
}
virtual_server 192.0.2.100 53{ delay_loop 1 }
"""


def test_what_it_says() -> None:
    reading = keepalived.read(FILE.replace("\n", "\r\n"), "lb1")
    one, two = reading.keys["groups"]["vi_1"], reading.keys["groups"]["vi_2"]
    assert one["members"] == {"lb1": {"priority": 150}, "node-192-0-2-12": {}}
    assert one["lease"] == {"ttl": "6s", "renew": "2s"}
    assert one["service"] == {"runs": "everywhere", "preempt": True, "preempt_after": "1s", "health": ["chk"]}
    assert one["follows_leader"] == [
        {"vip": {"address": "192.0.2.100/24", "interface": "eth0", "label": "eth0:db"}},
        {"vip": {"address": "192.0.2.101/32", "interface": "eth0"}},
        {"vip": {"address": "2001:db8::64/128", "interface": "eth1"}},
        {"hook": {"on_elected": ["/usr/local/bin/tell", "now master"]}},
    ]
    assert two["service"] == {"runs": "everywhere"}
    assert reading.keys["checks"]["chk"]["command"] == ["/bin/sh", "-c", "/usr/bin/pgrep haproxy || exit 2"]
    assert {remark.what for remark in reading.remarks} == {"weight of chk", "virtual_server 192.0.2.100 53"}


def test_instances_that_move_together_are_one_group() -> None:
    together = "vrrp_sync_group BOTH { group { VI_1 VI_2 } }\n".replace("VI_1 VI_2", "VI_1; VI_2")
    groups = keepalived.read(together + FILE, "lb1").keys["groups"]
    assert [*groups] == ["both"]
    assert len(groups["both"]["follows_leader"]) == 5


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        ("vrrp_instance A {\n", "vrrp_instance A: missing closing brace"),
        ("vrrp_instance A { }\n}", "line 2: unmatched closing brace"),
        ("{", "line 1: unexpected opening brace"),
        ("a {" * 50, "unexpected opening brace"),
        ("global_defs { }", "no `vrrp_instance`"),
    ],
)
def test_a_broken_file_is_one_line(text: str, sentence: str) -> None:
    with pytest.raises(ConfigurationError, match=sentence):
        keepalived.read(text, "lb1")


def test_nothing_is_passed_over_in_silence() -> None:
    said = keepalived.read(
        "include more.conf\nvrrp_instance a {\n virtual_routes { 0.0.0.0/0 via 192.0.2.1 }\n notify_stop /bin/x\n}", "here"
    ).remarks
    assert {"include more.conf", "virtual_routes of a", "notify_stop of a"} <= {remark.what for remark in said}
