"""Tests of the watchdog's state directory: one watchdog per directory, a private socket, and state that survives a restart."""

from __future__ import annotations

import os
import socket
import stat
from pathlib import Path

import pytest

from agent.watchdog import folder as folder_module
from agent.watchdog.deadline import Deadline, Moment, Target
from agent.watchdog.folder import StateDirectory, StateDirectoryError
from agent.watchdog.protocol import DEVICE_FILE, GROUPS_FILE, LOCK_FILE, MAX_GROUPS, PAUSES_FILE, SOCKET_FILE, UseDevice

GROUP = {"g": Target("/data/\udcff", 5, 0.5)}


def test_the_second_is_told_who_the_first_is(tmp_path: Path) -> None:
    first = StateDirectory(str(tmp_path))
    with pytest.raises(StateDirectoryError, match=rf"^another watchdog \(pid {os.getpid()}\) is already using {tmp_path}$"):
        StateDirectory(str(tmp_path))
    first.close()
    StateDirectory(str(tmp_path)).close()


@pytest.mark.parametrize("name", ["missing", "file"])
def test_what_is_no_folder_is_refused(tmp_path: Path, name: str) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(StateDirectoryError, match="cannot open"):
        StateDirectory(str(tmp_path / name))


def test_a_folder_that_everybody_may_write_is_refused(tmp_path: Path) -> None:
    tmp_path.chmod(0o777)
    with pytest.raises(StateDirectoryError, match="world-writable"):
        StateDirectory(str(tmp_path))


def test_a_lock_that_cannot_be_opened_is_told(tmp_path: Path) -> None:
    (tmp_path / LOCK_FILE).symlink_to("/dev/null")
    with pytest.raises(StateDirectoryError, match="cannot open"):
        StateDirectory(str(tmp_path))


def test_the_socket_is_reached_through_the_longest_path_and_by_us_only(tmp_path: Path) -> None:
    deep = tmp_path / ("x" * 120)
    deep.mkdir()
    (deep / SOCKET_FILE).touch()  # left by an earlier run
    folder = StateDirectory(str(deep))
    with folder.listen():
        assert stat.S_IMODE((deep / SOCKET_FILE).stat().st_mode) == 0o600
        handle = os.open(deep, os.O_PATH)
        with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as client:
            client.connect(f"/proc/self/fd/{handle}/{SOCKET_FILE}")
        os.close(handle)
    folder.close()


def test_a_socket_that_cannot_be_made_is_told(tmp_path: Path) -> None:
    folder = StateDirectory(str(tmp_path))
    (tmp_path / SOCKET_FILE).mkdir()
    with pytest.raises(StateDirectoryError, match="cannot create"):
        folder.listen()
    folder.close()


def test_groups_are_read_back_as_they_were_kept(tmp_path: Path) -> None:
    folder = StateDirectory(str(tmp_path))
    assert folder.read_groups() == ({}, [])
    folder.save_groups(GROUP)
    assert folder.read_groups() == (GROUP, [])
    assert stat.S_IMODE((tmp_path / GROUPS_FILE).stat().st_mode) == 0o600
    folder.save_groups({})
    assert folder.read_groups() == ({}, [])
    folder.close()


def test_groups_that_cannot_be_kept_leave_the_old_ones(tmp_path: Path) -> None:
    folder = StateDirectory(str(tmp_path))
    folder.save_groups(GROUP)
    (tmp_path / f"{GROUPS_FILE}.new").mkdir()
    with pytest.raises(OSError, match="Is a directory"):
        folder.save_groups({})
    assert folder.read_groups() == (GROUP, [])
    folder.close()


GOOD = '{"group": "g", "data_dir": "/d", "uid": 0, "fence_budget_s": 1}'


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        ("", "not valid JSON"),
        ("[" * 100_000, "not valid JSON"),
        ("[]", "no list of groups"),
        ('{"groups": 1}', "no list of groups"),
    ],
)
def test_a_broken_list_of_groups_is_told(tmp_path: Path, text: str, sentence: str) -> None:
    (tmp_path / GROUPS_FILE).write_text(text)
    folder = StateDirectory(str(tmp_path))
    groups, (problem,) = folder.read_groups()
    assert groups == {}
    assert sentence in problem
    assert "no service is guarded" in problem
    folder.close()


@pytest.mark.parametrize(
    "entry",
    [
        "1",
        '{"group": "b"}',
        '{"group": 1, "data_dir": "/d", "uid": 0, "fence_budget_s": 1}',
        '{"group": "b", "data_dir": "/", "uid": 0, "fence_budget_s": 1}',
        '{"group": "b", "data_dir": "/d", "uid": 0, "fence_budget_s": NaN}',
        '{"group": "b", "data_dir": "/d", "uid": true, "fence_budget_s": 1}',
        '{"is": "fence_now", "group": "b"}',
    ],
)
def test_one_broken_entry_does_not_leave_the_others_unguarded(tmp_path: Path, entry: str) -> None:
    (tmp_path / GROUPS_FILE).write_text(f'{{"groups": [{entry}, {GOOD}]}}')
    folder = StateDirectory(str(tmp_path))
    groups, (problem,) = folder.read_groups()
    assert groups == {"g": Target("/d", 0, 1.0)}
    assert problem.startswith(f"entry 1 of {tmp_path}/{GROUPS_FILE} is invalid (")
    folder.close()


def test_an_unreadable_list_of_groups_is_told(tmp_path: Path) -> None:
    (tmp_path / GROUPS_FILE).symlink_to("/dev/null")
    folder = StateDirectory(str(tmp_path))
    groups, (problem,) = folder.read_groups()
    assert groups == {}
    assert "cannot read" in problem
    folder.close()


PAUSED = {"g": Deadline(3, Moment(10, 11), "n"), "h": Deadline(4, Moment(12, 13), "m")}


def test_pauses_are_read_back_in_the_same_boot_only(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    folder = StateDirectory(str(tmp_path))
    assert folder.read_pauses() == ({}, [])
    folder.save_pauses(PAUSED)
    assert folder.read_pauses() == (PAUSED, [])
    with monkeypatch.context() as rebooted:
        rebooted.setattr(folder_module, "boot_id", lambda: "another")
        assert folder.read_pauses() == ({}, [])
    folder.save_pauses({})
    folder.save_pauses({})
    assert not (tmp_path / PAUSES_FILE).exists()
    folder.close()


def test_the_last_pause_ends_without_room_for_a_file(tmp_path: Path) -> None:
    folder = StateDirectory(str(tmp_path))
    folder.save_pauses(PAUSED)
    (tmp_path / f"{PAUSES_FILE}.new").mkdir()  # simulates a full disk
    with pytest.raises(OSError, match="Is a directory"):
        folder.save_pauses({"g": PAUSED["g"]})
    assert folder.read_pauses() == (PAUSED, [])
    folder.save_pauses({})
    assert folder.read_pauses() == ({}, [])
    folder.close()


def test_nonsense_is_no_pause_and_that_is_said(tmp_path: Path) -> None:
    folder = StateDirectory(str(tmp_path))
    folder.save_pauses(PAUSED)
    whole = (tmp_path / PAUSES_FILE).read_text()
    for broken in (whole.replace('"epoch": 3', '"epoch": -3'), whole.replace('"epoch": 3', '"epoch": 3.5'), whole.replace('"g"', "7")):
        (tmp_path / PAUSES_FILE).write_text(broken)
        pauses, (problem,) = folder.read_pauses()
        assert pauses == {"h": PAUSED["h"]}
        assert "is invalid" in problem
    for broken in ("", "[" * 100_000, whole.replace('"pauses"', '"pause"')):
        (tmp_path / PAUSES_FILE).write_text(broken)
        pauses, (problem,) = folder.read_pauses()
        assert pauses == {}
        assert PAUSES_FILE in problem
    folder.close()


def test_the_device_is_read_back(tmp_path: Path) -> None:
    folder = StateDirectory(str(tmp_path))
    assert folder.read_device() == (None, [])
    folder.save_device(UseDevice("/dev/watchdog", 4))
    assert folder.read_device() == (UseDevice("/dev/watchdog", 4), [])
    for broken in ("{", "{}", '{"is": "use_device", "path": "watchdog", "timeout_s": 4}', '{"is": "hello"}'):
        (tmp_path / DEVICE_FILE).write_text(broken)
        device, (problem,) = folder.read_device()
        assert device is None
        assert DEVICE_FILE in problem
    folder.close()


def test_an_endless_list_of_groups_is_cut(tmp_path: Path) -> None:
    folder = StateDirectory(str(tmp_path))
    folder.save_groups({f"g{number}": Target("/data", 5, 0.5) for number in range(MAX_GROUPS + 5)})
    assert len(folder.read_groups()[0]) == MAX_GROUPS
    folder.close()


def test_a_folder_that_was_replaced_is_not_ours(tmp_path: Path) -> None:
    state = tmp_path / "state"
    state.mkdir()
    folder = StateDirectory(str(state))
    assert folder.is_still_locked()
    state.rename(tmp_path / "old")
    assert not folder.is_still_locked()
    state.mkdir()
    (state / LOCK_FILE).touch()
    assert not folder.is_still_locked()
    folder.close()


def test_addresses_are_kept_and_an_older_list_has_none(tmp_path: Path) -> None:
    folder = StateDirectory(str(tmp_path))
    groups = {"g": Target("/data", 5, 0.5, ("192.0.2.100/24",))}
    folder.save_groups(groups)
    assert folder.read_groups() == (groups, [])
    for text, addresses in (("", ()), (', "addresses": []', ())):
        (tmp_path / GROUPS_FILE).write_text(f'{{"groups": [{{"group": "g", "data_dir": "/data", "uid": 5, "fence_budget_s": 0.5{text}}}]}}')
        assert folder.read_groups() == ({"g": Target("/data", 5, 0.5, addresses)}, [])
    for wrong in ('"x"', "[5]", '["eth0"]'):
        (tmp_path / GROUPS_FILE).write_text(
            f'{{"groups": [{{"group": "g", "data_dir": "/data", "uid": 5, "fence_budget_s": 0.5, "addresses": {wrong}}}]}}'
        )
        assert "is invalid" in folder.read_groups()[1][0]
    folder.close()


def test_what_a_group_is_is_kept_and_an_older_watchdog_reads_a_postgres(tmp_path: Path) -> None:
    folder = StateDirectory(str(tmp_path))
    groups = {"pg": Target("/data", 5, 0.5), "edge": Target("", 5, 0.5, ("192.0.2.100/24",), "addresses")}
    folder.save_groups(groups)
    assert folder.read_groups() == (groups, [])
    assert (tmp_path / GROUPS_FILE).read_text(encoding="utf-8").count('"kind"') == 1
