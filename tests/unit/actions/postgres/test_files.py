import os
import threading
from collections.abc import Mapping
from pathlib import Path

import pytest

from actions.base import ActionError
from actions.postgres import files
from agent.toolkit.text import format_lsn
from tests.polling import WAIT_LIMIT_S, eventually

ALL_ROLE_SETTINGS = {"primary_conninfo": "host=b password='it''s'", "primary_slot_name": "s", "synchronous_standby_names": 'FIRST 1 ("b")'}


@pytest.fixture
def data_dir(tmp_path: Path) -> Path:
    (tmp_path / "pg_wal").mkdir()
    return tmp_path


def auto_conf(data_dir: Path) -> Path:
    return data_dir / "postgresql.auto.conf"


# ------------------------------------------------------------------ role settings


def test_unrelated_lines_and_comments_are_preserved_byte_for_byte(data_dir: Path) -> None:
    foreign = b"# Do not edit\nwork_mem = '4MB'  # mine\n\n  include 'x'\nlatin = 'caf\xe9'\n"
    auto_conf(data_dir).write_bytes(foreign + b"primary_conninfo = 'a'\n PRIMARY_CONNINFO 'b'\nprimary_slot_name='x'\n")
    files.write_role_settings(data_dir, {"primary_conninfo": "c"})
    assert auto_conf(data_dir).read_bytes() == foreign + b"primary_slot_name='x'\nprimary_conninfo = 'c'\n"


@pytest.mark.parametrize("settings", [ALL_ROLE_SETTINGS, dict.fromkeys(ALL_ROLE_SETTINGS, ""), {"primary_conninfo": "a\\b'c\\'d"}])
def test_role_settings_round_trip(data_dir: Path, settings: Mapping[str, str]) -> None:
    files.write_role_settings(data_dir, settings)
    assert files.read_role_settings(data_dir) == {**dict.fromkeys(ALL_ROLE_SETTINGS, ""), **settings}


def test_last_occurrence_of_a_duplicate_role_setting_is_read(data_dir: Path) -> None:
    auto_conf(data_dir).write_text("primary_slot_name = 'old'\nprimary_slot_name = new # comment\n")
    assert files.read_role_settings(data_dir)["primary_slot_name"] == "new"


def test_missing_auto_conf_yields_no_role_settings(data_dir: Path) -> None:
    assert files.read_role_settings(data_dir) == dict.fromkeys(ALL_ROLE_SETTINGS, "")


def test_role_setting_with_a_line_break_is_refused(data_dir: Path) -> None:
    with pytest.raises(ActionError, match="line break"):
        files.write_role_settings(data_dir, {"primary_conninfo": "a\nfsync = off"})


def test_settings_other_than_role_settings_cannot_be_written(data_dir: Path) -> None:
    with pytest.raises(AssertionError):
        files.write_role_settings(data_dir, {"fsync": "off"})


# ------------------------------------------------------------------ durable writing


def test_durable_write_replaces_the_file_atomically_with_mode_0600(data_dir: Path) -> None:
    path = data_dir / "x"
    path.write_text("old")
    path.with_name(".x.quorate").write_text("left by a crash")
    files.write_durably(path, b"new")
    assert path.read_text() == "new"
    assert path.stat().st_mode & 0o777 == 0o600
    assert sorted(entry.name for entry in data_dir.iterdir()) == ["pg_wal", "x"]


def test_file_operations_do_not_follow_symlinks_in_the_data_directory(data_dir: Path, tmp_path: Path) -> None:
    victim = tmp_path / "victim"
    victim.write_text("untouched")
    auto_conf(data_dir).symlink_to(victim)
    with pytest.raises(OSError, match="symbolic links"):
        files.read_role_settings(data_dir)
    (data_dir / "standby.signal").symlink_to(victim)
    with pytest.raises(OSError, match="symbolic links"):
        files.seal(data_dir)
    files.write_durably(auto_conf(data_dir), b"x")
    assert victim.read_text() == "untouched"
    os.mkfifo(data_dir / "pipe")
    with pytest.raises(ActionError, match="not a regular file"):
        files.read_bytes(data_dir / "pipe")


def test_seal_is_idempotent_and_creates_a_private_standby_signal(data_dir: Path) -> None:
    assert not files.is_sealed(data_dir)
    files.seal(data_dir)
    files.seal(data_dir)
    assert files.is_sealed(data_dir)
    assert (data_dir / "standby.signal").stat().st_mode & 0o777 == 0o600


def test_seal_is_restored_when_it_is_removed(data_dir: Path) -> None:
    files.seal(data_dir)
    watcher = threading.Thread(target=files.reseal_when_removed, args=(data_dir, threading.Event()))
    watcher.start()
    (data_dir / "standby.signal").unlink()
    eventually(lambda: files.is_sealed(data_dir))
    watcher.join(WAIT_LIMIT_S)
    assert not watcher.is_alive(), "the watcher exits after restoring the seal once"


def test_seal_watcher_exits_when_its_stop_event_is_set(data_dir: Path) -> None:
    files.seal(data_dir)
    stop = threading.Event()
    stop.set()
    files.reseal_when_removed(data_dir, stop)
    assert files.is_sealed(data_dir)


# ------------------------------------------------------------------ timelines


def write_history(data_dir: Path, timeline: int, text: str) -> None:
    files.history_path(data_dir, timeline).write_text(text)


def test_newest_timeline_is_derived_from_wal_segments_not_history_files(data_dir: Path) -> None:
    assert files.newest_timeline(data_dir) == 0
    for name in ("000000010000000000000002", "0000000A0000000000000003.partial", "0000000B.history", "archive_status", "xlogtemp.12"):
        (data_dir / "pg_wal" / name).touch()
    assert files.newest_timeline(data_dir) == 10
    assert files.known_histories(data_dir) == (11,)
    assert files.newest_timeline(data_dir / "nowhere") == 0


def test_timeline_history_file_is_parsed_oldest_entry_first(data_dir: Path) -> None:
    write_history(data_dir, 3, "# why\n1\t0/3000000\tno recovery target specified\n\n2\t1/AB\tbefore 2000-01-01\n")
    assert files.read_history(data_dir, 3) == ((1, 0x3000000), (2, 0x1000000AB))
    assert files.read_history(data_dir, 2) == ()


def test_placeholder_history_files_are_created_only_for_missing_timelines(data_dir: Path) -> None:
    (data_dir / "pg_wal" / "000000010000000000000002").touch()
    write_history(data_dir, 3, "1\t0/1\tx\n")
    assert files.create_placeholders(data_dir, 4) == (2, 4)
    assert files.known_histories(data_dir) == (2, 3, 4)
    assert files.read_history(data_dir, 2) == ()
    assert files.read_history(data_dir, 3) == ((1, 1),)
    assert files.create_placeholders(data_dir, 4) == ()
    assert files.remove_placeholders(data_dir) == (2, 4)
    assert files.known_histories(data_dir) == (3,)


def test_placeholder_history_files_below_the_current_timeline_are_kept(data_dir: Path) -> None:
    (data_dir / "pg_wal" / "000000010000000000000002").touch()
    files.create_placeholders(data_dir, 2)
    (data_dir / "pg_wal" / "000000030000000000000002").touch()
    assert files.remove_placeholders(data_dir) == ()
    assert files.known_histories(data_dir) == (2,)


def test_placeholder_history_files_are_refused_for_an_implausibly_high_timeline(data_dir: Path) -> None:
    with pytest.raises(ActionError, match="too far ahead"):
        files.create_placeholders(data_dir, 1 << 30)


def test_unreached_timelines_are_found_and_their_history_files_removed(data_dir: Path) -> None:
    write_history(data_dir, 2, "1\t0/500\tx\n")
    write_history(data_dir, 3, "1\t0/500\tx\n2\t0/600\tx\n")
    write_history(data_dir, 4, "# quorate\n")
    assert files.unreached_timelines(data_dir, 1, 0x400) == (2, 3)
    assert files.unreached_timelines(data_dir, 1, 0x500) == ()
    assert files.unreached_timelines(data_dir, 2, 0x550) == (3,)
    files.remove_history_files(data_dir, (2, 3))
    assert files.known_histories(data_dir) == (4,)


def test_cluster_is_initialised_if_its_control_file_exists(data_dir: Path) -> None:
    assert not files.is_initialised(data_dir)
    (data_dir / "global").mkdir()
    (data_dir / "global" / "pg_control").touch()
    assert files.is_initialised(data_dir)


@pytest.mark.parametrize(
    ("segments", "missing"),
    [
        (["000000010000000000000003", "00000002000000000000000A"], 0x2000000),
        (
            ["000000010000000000000002", "000000010000000000000003.partial", "000000020000000000000003", "000000020000000000000005"],
            0x4000000,
        ),
    ],
)
def test_first_missing_lsn_is_the_first_wal_gap_after_the_backup_label(data_dir: Path, segments: list[str], missing: int) -> None:
    for name in segments:
        (data_dir / "pg_wal" / name).touch()
        os.truncate(data_dir / "pg_wal" / name, 1 << 24)
    with pytest.raises(ActionError, match="backup_label"):
        files.first_missing_lsn(data_dir)
    (data_dir / "backup_label").write_text("START WAL LOCATION: 0/2000028 (file 000000010000000000000002)\nBACKUP METHOD: pg_rewind\n")
    assert files.first_missing_lsn(data_dir) == missing


# ------------------------------------------------------------------ the first segment of a timeline

SEGMENT_BYTES = 1 << 21
SWITCH_LSN = 3 * SEGMENT_BYTES + 1_500_000
SEGMENT_SUFFIX = "0000000000000003"
PARENT_SEGMENT = os.urandom(SWITCH_LSN % SEGMENT_BYTES) + b"what came after the switch".ljust(
    SEGMENT_BYTES - SWITCH_LSN % SEGMENT_BYTES, b"x"
)


def begin_timeline(
    data_dir: Path, received: bytes, *, name: str = f"00000003{SEGMENT_SUFFIX}", history: str = "1\t0/400000\tx\n2\t{}\tx\n"
) -> Path:
    """Create timeline 3, forked from timeline 2 at SWITCH_LSN, and return the path of its first segment.

    The segment contains the bytes `received`, padded with zeros.
    """
    wal = data_dir / "pg_wal"
    (wal / f"00000002{SEGMENT_SUFFIX}").write_bytes(PARENT_SEGMENT)
    (wal / "00000003.history").write_text(history.format(format_lsn(SWITCH_LSN)))
    (wal / name).write_bytes(received.ljust(SEGMENT_BYTES, b"\0"))
    return wal / name


@pytest.mark.parametrize(
    "received",
    [b"", PARENT_SEGMENT[:8192], PARENT_SEGMENT[: 1 << 20], bytes(8192) + PARENT_SEGMENT[8192 : 1 << 20]],
    ids=["none", "page", "piece", "hole"],
)
def test_missing_start_of_a_new_timeline_is_copied_from_its_parent(data_dir: Path, received: bytes) -> None:
    path = begin_timeline(data_dir, received)
    files.complete_first_segment(data_dir, SWITCH_LSN)
    switch_offset = SWITCH_LSN % SEGMENT_BYTES
    assert path.read_bytes() == PARENT_SEGMENT[:switch_offset].ljust(SEGMENT_BYTES, b"\0"), "nothing after the switch is copied"


def test_first_segment_of_a_timeline_is_not_overwritten_if_it_differs_from_the_parent_segment(data_dir: Path) -> None:
    """The new segment came complete from an archive, and the parent's segment was never received completely."""
    received = bytes(8192) + os.urandom(SEGMENT_BYTES - 8192)
    path = begin_timeline(data_dir, received)
    files.complete_first_segment(data_dir)
    assert path.read_bytes() == received


def test_parent_timelines_wal_is_not_copied_if_the_first_segment_cannot_be_incomplete(data_dir: Path) -> None:
    path = begin_timeline(data_dir, b"")
    files.complete_first_segment(data_dir, SWITCH_LSN + 1)
    (second := path.with_name("000000030000000000000004")).touch()
    files.complete_first_segment(data_dir)
    second.unlink()
    path.with_name("00000003.history").unlink()
    files.complete_first_segment(data_dir)
    assert not any(path.read_bytes())


def test_empty_segment_file_is_left_empty(data_dir: Path) -> None:
    path = begin_timeline(data_dir, b"")
    path.write_bytes(b"")
    files.complete_first_segment(data_dir)
    assert path.read_bytes() == b""


def test_parent_timelines_wal_is_never_copied_into_a_later_segment(data_dir: Path) -> None:
    path = begin_timeline(data_dir, b"", name="000000030000000000000004")
    files.complete_first_segment(data_dir)
    assert not any(path.read_bytes())


def test_parent_timeline_without_wal_is_skipped(data_dir: Path) -> None:
    """After two promotions at the same LSN, this member has no segment of the intermediate timeline."""
    path = begin_timeline(data_dir, b"", history="2\t{0}\tx\n3\t{0}\tx\n")
    path.with_name("00000003.history").rename(path.with_name("00000004.history"))
    path = path.rename(path.with_name(f"00000004{SEGMENT_SUFFIX}"))
    files.complete_first_segment(data_dir)
    assert path.read_bytes().startswith(PARENT_SEGMENT[: SWITCH_LSN % SEGMENT_BYTES])
