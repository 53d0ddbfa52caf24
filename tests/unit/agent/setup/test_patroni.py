"""Tests importing patroni.yml and its cluster-wide settings."""

from pathlib import Path
from typing import Any

import pytest
import yaml

from agent.configuration.member_checks import derived_checks
from agent.setup.assembly import overlay
from tests.unit.agent.setup.imports import imported, refusal

FILE = """\
scope: Shop
name: pg-a
restapi: {listen: 0.0.0.0:8008, connect_address: 192.0.2.11:8008}
consul: {host: 192.0.2.9:8500, scheme: https, token: t0k3n, register_service: "on"}
bootstrap:
  dcs: {ttl: 20, loop_wait: 5, maximum_lag_on_failover: 3000001, synchronous_mode: on, retry_timeout: 10}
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
    replication: {username: repl, password: "${REPL:-x}"}
watchdog: {mode: required}
tags: {nofailover: false, failover_priority: 3, nosync: true}
"""


def patroni_file(number: int = 1, overrides: str = "{}", dcs: str | None = None) -> str:
    """Return a minimal patroni.yml, overlaid with `overrides` and with `dcs` as bootstrap.dcs."""
    keys: Any = {"scope": "shop", "name": f"pg{number}", "postgresql": {"listen": f"192.0.2.1{number}", "data_dir": "/nonexistent"}}
    overlay(keys, yaml.safe_load(overrides) | ({} if dcs is None else {"bootstrap": {"dcs": yaml.safe_load(dcs)}}))
    return yaml.safe_dump(keys)


def test_complete_patroni_file_is_imported(tmp_path: Path) -> None:
    result = imported(tmp_path, FILE)
    assert result.keys["nodes"] == {"pg-a": {"address": "192.0.2.11", "api": "192.0.2.11:8008", "watchdog": {"device": "/dev/watchdog"}}}
    assert result.keys["coordination"] == {"consul": {"url": "https://192.0.2.9:8500", "token_file": f"{tmp_path}/consul.token"}}
    group = result.group
    section = result.group["postgres"]
    assert group["members"] == {"pg-a": {"priority": 300, "nosync": True}}
    assert section["port"] == 5433, "of two equal keys the last one counts, as for Patroni"
    assert (section["data_dir"], section["bin_dir"], section["socket_dir"]) == ("/srv/pg", "/usr/lib/postgresql/15/bin", "/srv/pg")
    assert (section["admin"]["user"], result.password(section["admin"])) == ("postgres", "s:u")
    assert section["replication"] == {"user": "repl", "password": "x"}
    assert (group.get("lease"), group["max_lag"], group["durability"]) == (None, "3000001B", "sync")
    assert group["follows_leader"] == [{"consul_service": {"name": "shop"}}]
    assert {"bootstrap.dcs.retry_timeout", "bootstrap.dcs.ttl", "bootstrap.initdb"} <= result.remarks
    assert section["parameters"] == {"shared_buffers": "1GB"}
    assert "tags.nofailover" not in result.remarks


def test_the_current_cluster_settings_override_every_members_bootstrap_section(tmp_path: Path) -> None:
    (tmp_path / "patroni.dynamic.json").write_text('{"ttl": 4, "loop_wait": 1, "synchronous_mode": true, "standby_cluster": null}')
    local = patroni_file(1, f"postgresql: {{data_dir: {tmp_path}}}", "{ttl: 30, standby_cluster: {host: 198.51.100.5}}")
    result = imported(tmp_path, patroni_file(2, dcs="ttl: 30"), local)
    assert (result.group["durability"], result.group["lease"]) == ("sync", {"ttl": "4s", "renew": "1s"})
    assert not result.warnings


@pytest.mark.parametrize("content", [None, "{", "[]"])
def test_bootstrap_section_is_used_with_a_warning_if_cluster_settings_are_unreadable(tmp_path: Path, content: str | None) -> None:
    if content is not None:
        (tmp_path / "patroni.dynamic.json").write_text(content)
    result = imported(
        tmp_path, patroni_file(2), patroni_file(1, f"postgresql: {{data_dir: {tmp_path}}}", "{ttl: 4, synchronous_mode: true}")
    )
    assert (result.group["durability"], result.group["lease"]["ttl"]) == ("sync", "4s")
    (warning,) = (remark for _, remark in result.draft.remarks if remark.is_warning)
    assert "patronictl show-config" in warning.sentence


@pytest.mark.parametrize(
    ("text", "key", "expected"),
    [
        (patroni_file(dcs="postgresql: {parameters: {synchronous_standby_names: '*'}}"), "durability", "sync"),
        (patroni_file(overrides="postgresql: {parameters: {synchronous_standby_names: pg2}}"), "durability", "sync"),
        (patroni_file(dcs="synchronous_mode: quorum"), "durability", "sync"),
        (patroni_file(dcs="primary_start_timeout: 45"), "restart_timeout", "45s"),
        (patroni_file(dcs="master_start_timeout: 45"), "on_crash", "restart"),
        (patroni_file(dcs="{ttl: 20, failsafe_mode: false}"), "lease", {"failsafe": False}),
        (patroni_file(dcs="{ttl: 3, loop_wait: 20}"), "lease", {"ttl": "3s", "renew": "1s"}),
    ],
    ids=lambda value: "file" if "scope" in str(value) else str(value),
)
def test_group_settings_keep_their_meaning(tmp_path: Path, text: str, key: str, expected: object) -> None:
    result = imported(tmp_path, text)
    assert (result.group[key], result.problems) == (expected, ())


@pytest.mark.parametrize("dcs", ["{}", "synchronous_mode: 0", "{ttl: 90, postgresql: {parameters: {synchronous_standby_names: ''}}}"])
def test_an_asynchronous_cluster_gets_the_defaults_and_the_summary_says_what_changes(tmp_path: Path, dcs: str) -> None:
    result = imported(tmp_path, patroni_file(1, dcs=dcs), patroni_file(2, dcs=dcs))
    assert not {"durability", "lease", "on_diverged"} & result.group.keys()
    remarks = {remark.setting: remark.sentence for _, remark in result.draft.remarks}
    assert "each commit waits for a standby" in remarks["durability"]
    assert "replaced after about 5s" in remarks["bootstrap.dcs.ttl"]


def test_import_warns_if_nosync_makes_the_group_asynchronous(tmp_path: Path) -> None:
    result = imported(tmp_path, patroni_file(1), patroni_file(2, "tags: {nosync: true}"))
    assert ("durability" in result.group, "durability" in result.warnings) == (False, True)


@pytest.mark.parametrize(
    ("overrides", "dcs", "setting"),
    [
        ("{}", "pause: true", "bootstrap.dcs.pause"),
        ("{}", "{synchronous_mode: on, synchronous_node_count: 2}", "bootstrap.dcs.synchronous_node_count"),
        ("{}", "slots: {cdc: {type: logical, database: shop, plugin: pgoutput}}", "bootstrap.dcs.slots.cdc"),
        ("{}", "postgresql: {use_pg_rewind: false}", "bootstrap.dcs.postgresql.use_pg_rewind"),
        ("{}", "postgresql: {recovery_conf: {recovery_min_apply_delay: 1h}}", "bootstrap.dcs.postgresql.recovery_conf"),
        ("postgresql: {pre_promote: /bin/fence}", "{}", "postgresql.pre_promote"),
        ("postgresql: {parameters_primary: {archive_mode: on}}", "{}", "postgresql.parameters_primary"),
        ("postgresql: {authentication: {rewind: {sslcrl: /crl}}}", "{}", "sslcrl of postgresql.authentication.rewind"),
        ("restapi: {certfile: /c}", "{}", "restapi.certfile"),
        ("watchdog: {mode: required}", "{}", "watchdog.mode"),
    ],
)
def test_import_warns_of_each_safety_setting_that_is_not_carried_over(tmp_path: Path, overrides: str, dcs: str, setting: str) -> None:
    assert imported(tmp_path, patroni_file(1, overrides, dcs)).warnings == {"bootstrap.dcs", setting}


@pytest.mark.parametrize(("mode", "sync_timeout"), [("on", "never"), ("off", None)])
def test_strict_mode_and_the_tags_of_standbys_are_carried_over(tmp_path: Path, mode: str, sync_timeout: str | None) -> None:
    dcs = f"{{synchronous_mode: {mode}, synchronous_mode_strict: on}}"
    tags = ("noloadbalance: true", "noloadbalance: true", "noloadbalance: true, nosync: true", "noloadbalance: true, sync_priority: 0")
    result = imported(tmp_path, *(patroni_file(number, f"tags: {{{entry}}}", dcs) for number, entry in enumerate(tags, start=1)))
    plain = {"noloadbalance": True}
    nosync = {"noloadbalance": True, "nosync": True}
    assert result.group["members"] == {"pg1": plain, "pg2": plain, "pg3": nosync, "pg4": nosync}
    assert (result.group.get("sync_timeout"), result.problems, result.warnings) == (sync_timeout, (), {"bootstrap.dcs"})


def test_disabled_setting_causes_no_warning(tmp_path: Path) -> None:
    text = patroni_file(1, "tags: {nosync: false}", "{pause: false, synchronous_mode_strict: false}")
    assert imported(tmp_path, text).warnings == {"bootstrap.dcs"}


def test_permanent_slots_are_kept_except_those_of_members(tmp_path: Path) -> None:
    text = patroni_file(dcs="slots: {dr_site: {type: physical}, barman: , pg1: , pg_2: {type: physical}}")
    assert imported(tmp_path, text, members=("pg-2=192.0.2.12",)).group["postgres"]["keep_slots"] == ["barman", "dr_site"]


def test_the_strictest_tls_applies_between_members_and_to_the_checks(tmp_path: Path) -> None:
    logins = "{replication: {username: r, sslmode: require}, rewind: {username: w, sslmode: verify-full, sslrootcert: /my ca.pem}}"
    result = imported(tmp_path, patroni_file(overrides=f"postgresql: {{authentication: {logins}}}"))
    assert (result.group["postgres"]["tls"], result.problems) == ({"mode": "verify-full", "ca": "/my ca.pem"}, ())
    assert derived_checks(result.keys)["pg1-shop-alive"]["dsn"].endswith(" sslmode=verify-full sslrootcert='/my ca.pem'")


def test_imported_failover_priorities_keep_their_relative_order(tmp_path: Path) -> None:
    files = [patroni_file(number, f"tags: {{failover_priority: {priority}}}") for number, priority in enumerate((-1, 1, 2, 10, 30, 5000))]
    result = imported(tmp_path, *files)
    ineligible, *others = result.group["members"].values()
    priorities = [entry.get("priority", 100) for entry in others]
    assert (ineligible, priorities, result.problems) == ({"nofailover": True}, sorted(set(priorities)), ())


def test_an_added_member_does_not_inherit_tags(tmp_path: Path) -> None:
    result = imported(tmp_path, patroni_file(overrides="tags: {nofailover: true}"), members=("pg2=192.0.2.12",))
    assert (result.group["members"], result.problems) == ({"pg1": {"nofailover": True}, "pg2": {}}, ())


def test_members_may_have_their_own_paths_and_consul_agents(tmp_path: Path) -> None:
    files = [patroni_file(n, f"{{postgresql: {{data_dir: /data/{n}}}, consul: {{host: 192.0.2.1{n}}}}}") for n in (1, 2)]
    result = imported(tmp_path, *files)
    assert result.group["members"] == {"pg1": {"data_dir": "/data/1"}, "pg2": {"data_dir": "/data/2"}}
    assert (result.keys["coordination"]["consul"]["url"], result.problems) == (["http://192.0.2.11:8500", "http://192.0.2.12:8500"], ())


@pytest.mark.parametrize(
    ("listen", "address"), [("0.0.0.0:5433", "192.0.2.21"), ("*:5433", "192.0.2.21"), ("192.0.2.31,127.0.0.1:5433", "192.0.2.31")]
)
def test_options_supply_the_name_and_address_that_the_file_lacks(tmp_path: Path, listen: str, address: str) -> None:
    result = imported(tmp_path, patroni_file(overrides=f"{{name: , postgresql: {{listen: '{listen}'}}}}"), address="192.0.2.21")
    assert (result.addresses, result.group["postgres"]["port"]) == ({"here": address}, 5433)


def test_name_and_address_options_apply_only_to_the_first_file(tmp_path: Path) -> None:
    files = [patroni_file(number, "postgresql: {listen: 0.0.0.0}") for number in (1, 2)]
    result = imported(tmp_path, *files, address="192.0.2.21")
    assert (result.addresses, len(result.draft.problems)) == ({"pg1": "192.0.2.21", "pg2": None}, 1)
    assert refusal(tmp_path, files[0], patroni_file(overrides="name:")).startswith("file1: `name` is missing")


@pytest.mark.parametrize(
    ("text", "prefix"),
    [
        ("restapi: {}\nname: a", "`scope` is missing"),
        ("scope: a\nname: b\npostgresql: {listen: x}", "`postgresql.data_dir` is missing"),
        ("scope: [", "line "),
        ("scope: " + "[" * 5000, "line 1: the file is nested deeper"),
        ("scope: &a0 x\n" + "".join(f"k{n}: &a{n + 1} [{f'*a{n},' * 9}]\n" for n in range(10)) + "tags: {x: *a10}", "line "),
        (patroni_file(dcs="standby_cluster: {host: 198.51.100.5}"), "bootstrap.dcs.standby_cluster: "),
        (patroni_file(dcs="standby_cluster: {restore_command: cp}"), "bootstrap.dcs.standby_cluster: "),
        (patroni_file(overrides="citus: {group: 0}"), "citus: "),
        (patroni_file(dcs="synchronous_mode: ture"), "bootstrap.dcs.synchronous_mode: expected true or false"),
        (patroni_file(dcs="ttl: soon"), "bootstrap.dcs.ttl: expected an integer"),
        (patroni_file(overrides="tags: {nofailover: [true]}"), "tags.nofailover: expected a single value"),
    ],
    ids=lambda value: value[:30],
)
def test_unusable_patroni_file_is_rejected_with_the_key_or_line(tmp_path: Path, text: str, prefix: str) -> None:
    assert refusal(tmp_path, text).startswith(f"file0: {prefix}")


def test_parameters_and_rules_are_carried_over_as_patroni_applies_them(tmp_path: Path) -> None:
    text = """\
scope: shop
name: pg-a
bootstrap:
  dcs:
    postgresql:
      parameters: {max_connections: 300, work_mem: 4MB, hot_standby: "on", archive_command: 'echo $$ ${HOME}'}
      pg_hba: ["host all all 192.0.2.0/24 md5"]
postgresql:
  data_dir: /srv/pg
  connect_address: 192.0.2.11:5432
  parameters: {max_connections: 10, work_mem: 8MB}
"""
    section = imported(tmp_path, text).group["postgres"]
    assert section["parameters"] == {"max_connections": 300, "work_mem": "8MB", "archive_command": "echo $$ ${HOME}"}
    assert section["pg_hba"] == ["host all all 192.0.2.0/24 md5"]
