"""Tests importing keepalived.conf."""

import subprocess
from pathlib import Path

import pytest

from agent.configuration.loader import parse
from agent.setup.render import render_configuration
from tests.unit.agent.setup.imports import SAMPLES, imported, refusal

FILE = """\
vrrp_script chk { script "/usr/bin/pgrep haproxy"; interval 2; weight 2 }  # all on one line
vrrp_instance VI_1 {
  interface eth0
  priority 150
  advert_int 2
  unicast_src_ip 192.0.2.11
  unicast_peer { 192.0.2.12 }
  notify_master "/usr/local/bin/tell 'now master'" deploy deploy
  virtual_ipaddress {
    192.0.2.100/24 label eth0:db ! another comment
    192.0.2.101
    2001:db8::64 no_track dev eth1
  }
  track_script{
    chk
  }
}
vrrp_instance VI_2 {
  interface eth0
  nopreempt
  virtual_ipaddress { 192.0.2.200/24 }
  notify_master /usr/local/bin/second
}
virtual_server 192.0.2.100 53{ delay_loop 1 }
"""


def instance(*lines: str) -> str:
    return "\n".join(("vrrp_instance front {", "virtual_ipaddress { 192.0.2.100/24 }", *lines, "}\n"))


def test_complete_keepalived_conf_is_imported(tmp_path: Path) -> None:
    result = imported(tmp_path, FILE)
    first_group = result.keys["groups"]["vi_1"]
    second_group = result.keys["groups"]["vi_2"]
    assert first_group["members"] == {"here": {"priority": 150}, "node-192-0-2-12": {}}
    assert "lease" not in first_group, "three adverts take 6 s, which is longer than the default"
    assert first_group["service"] == {"runs": "everywhere", "preempt": True, "preempt_after": "1s", "health": ["chk"]}
    assert first_group["follows_leader"] == [
        {"vip": {"address": "192.0.2.100/24", "interface": "eth0", "label": "eth0:db"}},
        {"vip": {"address": "192.0.2.101/32", "interface": "eth0"}},
        {"vip": {"address": "2001:db8::64/128", "interface": "eth1"}},
        {"hook": {"on_elected": ["/usr/local/bin/tell", "now master"]}},
    ]
    assert (second_group["service"], result.problems) == ({"runs": "everywhere"}, ())
    assert {"weight of chk", "virtual_server 192.0.2.100 53", "no_track of 2001:db8::64/128"} <= result.remarks
    assert "notify_master of vi_1" in result.warnings


def test_sync_group_has_the_addresses_and_scripts_of_all_its_instances(tmp_path: Path) -> None:
    result = imported(tmp_path, 'vrrp_sync_group BOTH { group { VI_1 VI_2 }; notify_master "logger 5 true" }\n' + FILE)
    routing = parse(render_configuration(result.draft.keys), "quorate.yaml", {}).groups["both"].follows_leader
    hooks = [entry.hook.on_elected for entry in routing if entry.hook is not None]
    assert hooks == [("/usr/local/bin/tell", "now master"), ("/usr/local/bin/second",), ("/usr/bin/env", "logger", "5", "true")]
    assert len(routing) - len(hooks) == 4


@pytest.mark.parametrize(
    ("lines", "expected"), [("interval 10; timeout 8; fall 2; rise 6", ["10s", "8s", 2, 6]), ("interval 0.5", ["500ms", "500ms", 1, 1])]
)
def test_script_timing_is_imported_with_keepalived_defaults(tmp_path: Path, lines: str, expected: list[object]) -> None:
    check = imported(tmp_path, f"vrrp_script a {{ script /bin/a; {lines} }}\n" + instance("track_script { a }")).keys["checks"]["a"]
    assert [check[key] for key in ("every", "timeout", "fall", "rise")] == expected


@pytest.mark.parametrize(
    ("script", "tracked", "code"),
    [
        ('script "false; test $$ -gt 1 && test -z ${UNSET_HERE}"', "a", 0),
        ("script false", "a", 2),
        ("script true; weight 0 reverse", "a", 2),
        ("script false", "a weight 0 reverse", 0),
    ],
)
def test_imported_check_gives_the_same_result_as_in_keepalived(tmp_path: Path, script: str, tracked: str, code: int) -> None:
    result = imported(tmp_path, f"vrrp_script a {{ {script} }}\n" + instance(f"track_script {{ {tracked} }}"))
    assert not result.problems
    assert subprocess.run(result.keys["checks"]["a"]["command"], check=False, timeout=60).returncode == code


@pytest.mark.parametrize(("address", "names"), [(None, ("here", "node-192-0-2-12")), ("192.0.2.12", ("node-192-0-2-11", "here"))])
def test_keepalived_files_of_two_hosts_are_imported_as_two_members(tmp_path: Path, address: str | None, names: tuple[str, str]) -> None:
    first_file = instance("priority 150", "nopreempt", "interface eth0", "unicast_src_ip 192.0.2.11", "unicast_peer { 192.0.2.12 }")
    second_file = instance("priority 90", "interface ens3", "unicast_src_ip 192.0.2.12", "unicast_peer { 192.0.2.11 }")
    result = imported(tmp_path, first_file, second_file, address=address)
    assert result.group["members"] == {names[0]: {"priority": 150}, names[1]: {"priority": 90}}
    assert result.group["service"] == {"runs": "everywhere"}, "the preferred host does not preempt"
    assert (result.group["follows_leader"], result.problems) == ([{"vip": {"address": "192.0.2.100/24"}}], ())


def test_multicast_hosts_get_their_addresses_from_the_options(tmp_path: Path) -> None:
    files = instance("priority 150", "notify_master /bin/one"), instance("priority 90", "notify_master /bin/two")
    assert len(imported(tmp_path, *files).draft.problems) == 2
    result = imported(tmp_path, *files, address="192.0.2.11", members=("file1=192.0.2.12",))
    assert result.group["members"] == {"here": {"priority": 150}, "file1": {"priority": 90}}
    assert (result.addresses, result.draft.problems, result.problems) == ({"here": "192.0.2.11", "file1": "192.0.2.12"}, {}, ())
    assert "addresses and scripts of front" in result.warnings


@pytest.mark.parametrize("order", [1, -1])
def test_keepalived_vip_is_attached_to_the_database_group_of_the_same_name(tmp_path: Path, order: int) -> None:
    first = SAMPLES["keepalived"].replace("front", "shop")
    second = first.replace("192.0.2.12", "192.0.2.13").replace("192.0.2.11", "192.0.2.12").replace("150", "90")
    result = imported(tmp_path, *(SAMPLES["patroni"], first)[::order], second, node="pg1")
    assert result.group["follows_leader"] == [{"vip": {"address": "192.0.2.100/24", "interface": "eth1"}}]
    assert (result.group.get("lease"), result.addresses, result.problems) == (None, {"pg1": "192.0.2.11"}, ())
    assert result.warnings == {"bootstrap.dcs"}


def test_tracking_that_cannot_be_imported_is_a_warning(tmp_path: Path) -> None:
    text = "include more.conf\n" + instance("track_process { nginx }", "track_script { gone }", "notify_stop /bin/x")
    expected = {"include more.conf", "track_process of front", "track_script gone", "notify_stop of front"}
    assert imported(tmp_path, text, address="192.0.2.11").warnings == expected


@pytest.mark.parametrize(
    ("text", "prefix"),
    [
        ("vrrp_instance A {\n", "line 1: the closing brace of this block is missing"),
        ("vrrp_instance A { }\n}", "line 2: unmatched closing brace"),
        ("{\nvrrp_instance A", "line 1: unexpected opening brace"),
        ("vrrp_instance a {" * 50, "line 1: unexpected opening brace"),
        ("global_defs { }", "no `vrrp_instance`"),
        (instance() * 2, "line 4: duplicate vrrp_instance"),
        (instance("advert_int nan"), "line 3: advert_int must be a number"),
        (instance("priority"), "line 3: priority needs a value"),
        (instance("virtual_ipaddress { 192.0.2 }"), "line 3: expected an IP address"),
        (instance('notify_master "it\'s"'), "line 3: a quote in the command"),
    ],
    ids=lambda value: value[-30:],
)
def test_unusable_keepalived_conf_is_rejected_with_its_line(tmp_path: Path, text: str, prefix: str) -> None:
    assert refusal(tmp_path, text).startswith(f"file0: {prefix}")
