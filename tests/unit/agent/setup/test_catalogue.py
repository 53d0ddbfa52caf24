"""Tests which checks `quorate init` generates. tests/integration/setup/test_generated_checks.py runs them against real servers."""

import tempfile
from pathlib import Path

import pytest

from agent.configuration.loader import parse
from agent.configuration.model import CheckEntry
from agent.setup import catalogue, defaults, detect_postgres, neighbours
from agent.setup.draft import Draft
from agent.setup.render import render_configuration


def checks_of(directory: Path, engine: str, members: list[str], **section: object) -> dict[str, CheckEntry]:
    nodes = {name: {"address": f"192.0.2.{number}"} for number, name in enumerate(members, 1)}
    draft = Draft({"nodes": nodes, "groups": {"g": {"engine": engine, "members": {name: {} for name in members}, engine: section}}})
    defaults.add_defaults(draft, directory)
    catalogue.add_checks(draft, members[0])
    return dict(parse(render_configuration(draft.keys), "quorate.yaml", {}).checks)


@pytest.mark.parametrize(("engine", "key"), [("postgres", "min_standbys"), ("redis", "min_replicas")])
@pytest.mark.parametrize(("members", "severity", "standbys"), [(["a"], "critical", 0), (["a", "b"], "warning", 1)])
def test_only_disk_checks_and_checks_of_a_single_server_are_critical(
    engine: str, key: str, members: list[str], severity: str, standbys: int, tmp_path: Path
) -> None:
    checks = checks_of(tmp_path, engine, members, data_dir="/srv/data", config_file="/srv/conf")
    expected = {f"{name}-g-{suffix}": ((name,), severity) for name in members for suffix in ("alive", "deep")}
    expected |= {f"{name}-g-disk": ((name,), "critical") for name in members}
    assert {name: (check.on, check.severity) for name, check in checks.items()} == expected | {"consul": (None, "warning")}
    assert (getattr(checks["a-g-deep"].options, key), checks["a-g-deep"].requires) == (standbys, ("a-g-alive",))


def test_wal_on_another_file_system_is_checked_too(tmp_path: Path) -> None:
    with tempfile.TemporaryDirectory(dir="/dev/shm") as data_dir:
        Path(data_dir, "pg_wal").symlink_to("/proc")
        checks = checks_of(tmp_path, "postgres", ["a", "b"], data_dir=data_dir)
    wal_paths = {name: check.options.path for name, check in checks.items() if name.endswith("-wal")}
    assert wal_paths == dict.fromkeys(("a-g-wal", "b-g-wal"), Path(data_dir, "pg_wal"))


@pytest.mark.parametrize(("data_dir", "expected"), [("/proc", [True, False]), ("/proc/1", [False, False])])
def test_storage_check_requires_a_mount_only_for_a_known_local_mount_point(data_dir: str, expected: list[bool], tmp_path: Path) -> None:
    checks = checks_of(tmp_path, "postgres", ["a", "b"], data_dir=data_dir)
    assert [check.options.mounted for check in checks.values() if check.type == "storage"] == expected


def test_long_node_names_with_a_common_prefix_get_distinct_checks(tmp_path: Path) -> None:
    checks = checks_of(tmp_path, "postgres", ["n" * 62 + end for end in "ab"], data_dir="/srv/data")
    assert len(checks) == 7
    assert all(checks[name].on == check.on for check in checks.values() for name in check.requires)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("listen_addr = *\n;listen_port = 1\n", [("127.0.0.1", 6432)]),
        ("listen_addr=192.0.2.1, ::1\nlisten_port = 6543\n", [("192.0.2.1", 6543)]),
        ("listen_addr =\nlisten_port = 6543\n", []),
        ("listen_addr = *\nlisten_port = many\n", []),
    ],
)
def test_a_pooler_is_found_by_its_process(text: str, expected: object, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    process = tmp_path / "7"
    process.mkdir()
    (process / "comm").write_text("pgbouncer\n")
    (process / "cmdline").write_text(f"/usr/sbin/pgbouncer\0-d\0{tmp_path}/pool.ini\0")
    (tmp_path / "pool.ini").write_text(f"[pgbouncer]\n{text}")
    monkeypatch.setattr(detect_postgres, "PROC", tmp_path)
    monkeypatch.setattr(neighbours, "all_pids", lambda: [7, 8])
    assert [*neighbours.running_poolers()] == expected
