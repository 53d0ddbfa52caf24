"""Tests the checks that `member_checks` derives from a group's members."""

from pathlib import Path

from agent.configuration.loader import parse

MONITOR = "monitor: {user: watcher, password_file: /etc/quorate/monitor.password}"


def derived(base: str) -> str:
    return base.replace("{socket_dir:", f"{{{MONITOR}, socket_dir:") + "    member_checks: [alive, deep, disk]\n"


def test_each_member_gets_its_checks_and_a_written_one_takes_precedence(base: str) -> None:
    checks = parse(derived(base) + "checks: {pg1-pg-main-disk: {type: storage, path: /srv, on: [pg1]}}", "f", {}).checks
    assert {name: check.on for name, check in checks.items()} == {
        f"{node}-pg-main-{kind}": (node,) for node in ("pg1", "pg2") for kind in ("alive", "deep", "disk")
    }
    assert set(checks["pg2-pg-main-alive"].options.dsn.split()) == {"host=127.0.0.1", "port=5434", "user=watcher", "dbname=postgres"}
    disks = [checks[f"{node}-pg-main-disk"].options for node in ("pg1", "pg2")]
    assert [(disk.path, disk.must_exist) for disk in disks] == [(Path("/srv"), True), (Path("/srv/pg2"), False)]


def test_check_that_an_earlier_init_wrote_tolerates_a_member_without_data(base: str) -> None:
    written = "checks: {a: {type: storage, path: /srv/pg2, on: [pg2]}, b: {type: storage, path: /srv/pg2, on: [pg2], must_exist: true}}"
    assert [check.options.must_exist for check in parse(base + written, "f", {}).checks.values()] == [False, True]


def test_mistake_in_a_member_is_reported_once(base: str, problems) -> None:
    for old, new in (("port: 5434", "port: many"), ("data_dir: /srv/pg2, ", ""), ("  pg2: {api: 127.0.0.1:8482}\n", "")):
        assert problems(derived(base).replace(old, new)) == problems(base.replace(old, new)) != ()
    assert len(problems(derived(base).replace("deep, disk", "depe"))) == 1
