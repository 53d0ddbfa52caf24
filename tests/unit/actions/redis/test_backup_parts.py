"""The parsers and decisions behind Redis backups, and the swap of the data files."""

import contextlib
import json
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from actions.base import ActionError
from actions.memory import available_bytes
from actions.redis.instance import Address, RedisInstance
from actions.redis.persistence import read_persistence
from actions.redis.replaced_data import ID_FILE, swap
from actions.redis.restic import failure_message, parse_variables
from actions.redis.restore_choice import newest_until
from actions.redis.snapshots import DAY_S, Entry, Snapshot, expired, parse_listing


def on_days(*days: float) -> tuple[Snapshot, ...]:
    return tuple(Snapshot(day * DAY_S, 1, 1, 1) for day in days)


def instance_in(directory: Path, configuration: str) -> RedisInstance:
    (directory / "redis.conf").write_text(configuration)
    return RedisInstance(node="r1", data_dir=directory, log_file=directory, config_file=directory / "redis.conf", local=Address("", 0))


@pytest.mark.parametrize(("days", "deleted"), [((), ()), ((69.5, 80), ()), ((68.5, 69.5, 70, 80), (68.5, 69.5))])
def test_snapshots_are_pruned_only_once_the_oldest_has_been_expired_for_a_day(days: tuple[float, ...], deleted: tuple[float, ...]) -> None:
    assert expired(on_days(*days), 30 * DAY_S, 100 * DAY_S) == on_days(*deleted)


@pytest.mark.parametrize(("target_s", "day"), [(None, 2), (2 * DAY_S, 2), (2 * DAY_S - 0.001, 1), (DAY_S - 1, None)])
def test_newest_snapshot_at_or_before_the_target_time_is_chosen(target_s: float | None, day: int | None) -> None:
    assert newest_until([*map(Entry, on_days(1, 2))], target_s) == (day and Entry(on_days(day)[0]))


def test_a_listing_is_sorted_and_has_only_snapshots_with_metadata() -> None:
    tags = Snapshot(0, 1, 2, 3).tags.split(",")
    entries = [
        {"id": "a" * 64, "time": "1970-01-01T01:00:09.000000000+01:00", "tags": tags},
        {"id": "b" * 64, "time": "1970-01-01T00:00:05Z", "tags": tags},
        {"id": "c" * 64, "time": "1970-01-01T00:00:07Z"},
    ]
    assert parse_listing(f"a warning\n{json.dumps(entries)}\n") == (
        Entry(Snapshot(5, 1, 2, 3, "b" * 64)),
        Entry(Snapshot(9, 1, 2, 3, "a" * 64)),
    )


VALUES = st.none() | st.integers() | st.sampled_from(["a" * 64, "x", [1], on_days(0)[0].tags.split(",")])


@given(st.text() | st.lists(VALUES | st.dictionaries(st.sampled_from(["id", "time", "tags"]), VALUES)).map(json.dumps))
def test_an_invalid_listing_raises_only_value_error(output: str) -> None:
    with contextlib.suppress(ValueError):
        assert parse_listing(output) == ()


@given(st.text(st.characters(exclude_characters="\n\0")), st.sampled_from("\"'"))
def test_quoted_value_in_an_env_file_is_not_expanded(value: str, quote: str) -> None:
    text = f"# a comment\r\nRESTIC_PASSWORD=a=$b\r\n\nexport OTHER={quote}{value}{quote}"
    assert parse_variables(text) == {"RESTIC_PASSWORD": "a=$b", "OTHER": value}


@pytest.mark.parametrize(("text", "problem"), [("A=1\nhunter2", "^line 2: expected NAME=VALUE$"), ("RESTIC_PASSWORD=", "^no password")])
def test_invalid_env_file_is_rejected(text: str, problem: str) -> None:
    with pytest.raises(ValueError, match=problem):
        parse_variables(text)


def test_restic_error_message_masks_secrets() -> None:
    output = "retrying\nFatal: Head https://ann:hunter2@example.test/config with s3cret: refused\nrest:https://example.test\n"
    assert (
        failure_message(output, {"AWS_SECRET_ACCESS_KEY": "s3cret"})
        == "Head https://ann:********@example.test/config with ********: refused"
    )


@pytest.mark.parametrize(
    ("output", "failure"),
    [
        (json.dumps({"message_type": "exit_error", "code": 1, "message": 'Fatal: no key a"<b\nIs there a repository?'}), "no key ********"),
        (json.dumps({"message_type": "error", "error": {"message": "disk full"}, "during": "archival"}), "disk full"),
        ("ignoring error for /dump.rdb: bad blob\nignoring error for /dump.rdb: lchown\nFatal: There were 2 errors\n", "bad blob"),
        ('{"message": 1', '{"message": 1'),
    ],
)
def test_restic_json_error_is_converted_to_plain_text(output: str, failure: str) -> None:
    assert failure_message(output, {"B2_ACCOUNT_KEY": 'a"<b'}) == failure


def test_persistence_settings_are_read_from_included_config_files(tmp_path: Path) -> None:
    (tmp_path / "local.inc").write_text('APPENDONLY yes\ndbfilename "my dump.rdb"\nrequirepass it\'s\n')
    persistence = read_persistence(instance_in(tmp_path, f"appendonly no\n# dbfilename old\ninclude {tmp_path}/*.inc\n"))
    assert (persistence.is_append_only, persistence.dump_name, persistence.lines) == (True, "my dump.rdb", ('dbfilename "my dump.rdb"',))
    for invalid in ("include redis.conf", "dbfilename", "appenddirname .."):
        with pytest.raises(ActionError):
            read_persistence(instance_in(tmp_path, invalid))


def test_a_control_group_limits_the_available_memory(tmp_path: Path) -> None:
    contents = {"meminfo": "MemAvailable: 8 kB", "self/cgroup": "0::/a/b", "a/b/memory.max": "max", "a/memory.max": "1000"}
    for name, text in (contents | {"a/memory.current": "900", "a/memory.stat": "inactive_file 20\nactive_file 3"}).items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{text}\n")
    assert list(available_bytes(tmp_path, tmp_path)) == [8192, 123]


@pytest.mark.parametrize(
    "state",
    [
        {
            "dump.rdb": "old",
            "log/1": "old",
            "kept/dump.rdb": "older",
            f"kept/{ID_FILE}": "1",
            "finished/dump.rdb": "new",
            "finished/log/2": "new",
        },
        {"log/1": "old", "kept/dump.rdb": "old", "finished/dump.rdb": "new", "finished/log/2": "new"},
        {"dump.rdb": "new", "log/3": "empty", "kept/dump.rdb": "old", "kept/log/1": "old", "installing/log/2": "new"},
    ],
    ids=["from the start", "while setting aside", "while installing"],
)
async def test_an_interrupted_swap_is_completed(tmp_path: Path, state: dict[str, str]) -> None:
    for name, text in state.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    for _ in range(2):
        await swap(instance_in(tmp_path, "appenddirname log"), tmp_path / "finished", tmp_path / "kept", lambda: None)
    contents = {
        str(path.relative_to(tmp_path)): path.read_text() for path in tmp_path.rglob("*") if path.is_file() and path.suffix != ".conf"
    }
    assert contents == {"dump.rdb": "new", "log/2": "new", "kept/dump.rdb": "old", "kept/log/1": "old"}
