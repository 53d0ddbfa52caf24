"""Tests of the watchdog's state directory: one watchdog per directory, a private socket, and state that survives a restart."""

import os
import socket
import stat
from pathlib import Path

import pytest

from agent.watchdog import state_directory as folder_module
from agent.watchdog.deadline import Deadline, Moment, Target
from agent.watchdog.protocol import DEVICE_FILE, GROUPS_FILE, LOCK_FILE, MAX_GROUPS, PAUSES_FILE, SOCKET_FILE, UseDevice
from agent.watchdog.state_directory import StateDirectory, StateDirectoryError

GROUP = {"g": Target("/data/\udcff", 5, 0.5)}


def test_second_watchdog_is_refused_with_the_pid_of_the_first(tmp_path: Path) -> None:
    first = StateDirectory(str(tmp_path))
    with pytest.raises(StateDirectoryError, match=rf"^another watchdog \(pid {os.getpid()}\) is already using {tmp_path}$"):
        StateDirectory(str(tmp_path))
    first.close()
    StateDirectory(str(tmp_path)).close()


@pytest.mark.parametrize("name", ["missing", "file"])
def test_path_that_is_not_a_directory_is_refused(tmp_path: Path, name: str) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(StateDirectoryError, match="cannot open"):
        StateDirectory(str(tmp_path / name))


def test_world_writable_directory_is_refused(tmp_path: Path) -> None:
    tmp_path.chmod(0o777)
    with pytest.raises(StateDirectoryError, match="world-writable"):
        StateDirectory(str(tmp_path))


def test_lock_file_that_cannot_be_opened_is_reported(tmp_path: Path) -> None:
    (tmp_path / LOCK_FILE).symlink_to("/dev/null")
    with pytest.raises(StateDirectoryError, match="cannot open"):
        StateDirectory(str(tmp_path))


def test_socket_is_private_and_reachable_under_a_very_long_path(tmp_path: Path) -> None:
    deep = tmp_path / ("x" * 120)
    deep.mkdir()
    (deep / SOCKET_FILE).touch()  # left by an earlier run
    state_dir = StateDirectory(str(deep))
    with state_dir.listen():
        assert stat.S_IMODE((deep / SOCKET_FILE).stat().st_mode) == 0o600
        dir_fd = os.open(deep, os.O_PATH)
        with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as client:
            client.connect(f"/proc/self/fd/{dir_fd}/{SOCKET_FILE}")
        os.close(dir_fd)
    state_dir.close()


def test_socket_that_cannot_be_created_is_reported(tmp_path: Path) -> None:
    state_dir = StateDirectory(str(tmp_path))
    (tmp_path / SOCKET_FILE).mkdir()
    with pytest.raises(StateDirectoryError, match="cannot create"):
        state_dir.listen()
    state_dir.close()


def test_saved_groups_are_read_back(tmp_path: Path) -> None:
    state_dir = StateDirectory(str(tmp_path))
    assert state_dir.read_groups() == ({}, [])
    state_dir.save_groups(GROUP)
    assert state_dir.read_groups() == (GROUP, [])
    assert stat.S_IMODE((tmp_path / GROUPS_FILE).stat().st_mode) == 0o600
    state_dir.save_groups({})
    assert state_dir.read_groups() == ({}, [])
    state_dir.close()


def test_failed_save_leaves_the_old_groups(tmp_path: Path) -> None:
    state_dir = StateDirectory(str(tmp_path))
    state_dir.save_groups(GROUP)
    (tmp_path / f"{GROUPS_FILE}.new").mkdir()
    with pytest.raises(OSError, match="Is a directory"):
        state_dir.save_groups({})
    assert state_dir.read_groups() == (GROUP, [])
    state_dir.close()


VALID_ENTRY = '{"group": "g", "data_dir": "/d", "uid": 0, "fence_budget_s": 1}'


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        ("", "not valid JSON"),
        ("[" * 100_000, "not valid JSON"),
        ("[]", "no list of groups"),
        ('{"groups": 1}', "no list of groups"),
    ],
)
def test_corrupt_groups_file_is_reported(tmp_path: Path, text: str, sentence: str) -> None:
    (tmp_path / GROUPS_FILE).write_text(text)
    state_dir = StateDirectory(str(tmp_path))
    groups, (problem,) = state_dir.read_groups()
    assert groups == {}
    assert sentence in problem
    assert "no service is guarded" in problem
    state_dir.close()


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
def test_invalid_entry_in_the_groups_file_is_reported_and_the_others_are_loaded(tmp_path: Path, entry: str) -> None:
    (tmp_path / GROUPS_FILE).write_text(f'{{"groups": [{entry}, {VALID_ENTRY}]}}')
    state_dir = StateDirectory(str(tmp_path))
    groups, (problem,) = state_dir.read_groups()
    assert groups == {"g": Target("/d", 0, 1.0)}
    assert problem.startswith(f"entry 1 of {tmp_path}/{GROUPS_FILE} is invalid (")
    state_dir.close()


def test_unreadable_groups_file_is_reported(tmp_path: Path) -> None:
    (tmp_path / GROUPS_FILE).symlink_to("/dev/null")
    state_dir = StateDirectory(str(tmp_path))
    groups, (problem,) = state_dir.read_groups()
    assert groups == {}
    assert "cannot read" in problem
    state_dir.close()


PAUSED = {"g": Deadline(3, Moment(10, 11), "n"), "h": Deadline(4, Moment(12, 13), "m")}


def test_pauses_are_read_back_in_the_same_boot_only(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    state_dir = StateDirectory(str(tmp_path))
    assert state_dir.read_pauses() == ({}, [])
    state_dir.save_pauses(PAUSED)
    assert state_dir.read_pauses() == (PAUSED, [])
    with monkeypatch.context() as rebooted:
        rebooted.setattr(folder_module, "boot_id", lambda: "another")
        assert state_dir.read_pauses() == ({}, [])
    state_dir.save_pauses({})
    state_dir.save_pauses({})
    assert not (tmp_path / PAUSES_FILE).exists()
    state_dir.close()


def test_last_pause_can_be_removed_on_a_full_disk(tmp_path: Path) -> None:
    state_dir = StateDirectory(str(tmp_path))
    state_dir.save_pauses(PAUSED)
    (tmp_path / f"{PAUSES_FILE}.new").mkdir()  # simulates a full disk
    with pytest.raises(OSError, match="Is a directory"):
        state_dir.save_pauses({"g": PAUSED["g"]})
    assert state_dir.read_pauses() == (PAUSED, [])
    state_dir.save_pauses({})
    assert state_dir.read_pauses() == ({}, [])
    state_dir.close()


def test_invalid_pause_entry_is_ignored_and_reported(tmp_path: Path) -> None:
    state_dir = StateDirectory(str(tmp_path))
    state_dir.save_pauses(PAUSED)
    valid_text = (tmp_path / PAUSES_FILE).read_text()
    for broken in (
        valid_text.replace('"epoch": 3', '"epoch": -3'),
        valid_text.replace('"epoch": 3', '"epoch": 3.5'),
        valid_text.replace('"g"', "7"),
    ):
        (tmp_path / PAUSES_FILE).write_text(broken)
        pauses, (problem,) = state_dir.read_pauses()
        assert pauses == {"h": PAUSED["h"]}
        assert "is invalid" in problem
    for broken in ("", "[" * 100_000, valid_text.replace('"pauses"', '"pause"')):
        (tmp_path / PAUSES_FILE).write_text(broken)
        pauses, (problem,) = state_dir.read_pauses()
        assert pauses == {}
        assert PAUSES_FILE in problem
    state_dir.close()


def test_saved_watchdog_device_is_loaded_and_a_corrupt_file_is_reported(tmp_path: Path) -> None:
    state_dir = StateDirectory(str(tmp_path))
    assert state_dir.read_device() == (None, [])
    state_dir.save_device(UseDevice("/dev/watchdog", 4))
    assert state_dir.read_device() == (UseDevice("/dev/watchdog", 4), [])
    for broken in ("{", "{}", '{"is": "use_device", "path": "watchdog", "timeout_s": 4}', '{"is": "hello"}'):
        (tmp_path / DEVICE_FILE).write_text(broken)
        device, (problem,) = state_dir.read_device()
        assert device is None
        assert DEVICE_FILE in problem
    state_dir.close()


def test_number_of_groups_read_is_limited(tmp_path: Path) -> None:
    state_dir = StateDirectory(str(tmp_path))
    state_dir.save_groups({f"g{number}": Target("/data", 5, 0.5) for number in range(MAX_GROUPS + 5)})
    assert len(state_dir.read_groups()[0]) == MAX_GROUPS
    state_dir.close()


def test_replaced_directory_is_no_longer_locked(tmp_path: Path) -> None:
    state = tmp_path / "state"
    state.mkdir()
    state_dir = StateDirectory(str(state))
    assert state_dir.is_still_locked()
    state.rename(tmp_path / "old")
    assert not state_dir.is_still_locked()
    state.mkdir()
    (state / LOCK_FILE).touch()
    assert not state_dir.is_still_locked()
    state_dir.close()


def test_addresses_are_saved_and_default_to_none_in_an_older_file(tmp_path: Path) -> None:
    state_dir = StateDirectory(str(tmp_path))
    groups = {"g": Target("/data", 5, 0.5, ("192.0.2.100/24",))}
    state_dir.save_groups(groups)
    assert state_dir.read_groups() == (groups, [])
    for text, addresses in (("", ()), (', "addresses": []', ())):
        (tmp_path / GROUPS_FILE).write_text(f'{{"groups": [{{"group": "g", "data_dir": "/data", "uid": 5, "fence_budget_s": 0.5{text}}}]}}')
        assert state_dir.read_groups() == ({"g": Target("/data", 5, 0.5, addresses)}, [])
    for wrong in ('"x"', "[5]", '["eth0"]'):
        (tmp_path / GROUPS_FILE).write_text(
            f'{{"groups": [{{"group": "g", "data_dir": "/data", "uid": 5, "fence_budget_s": 0.5, "addresses": {wrong}}}]}}'
        )
        assert "is invalid" in state_dir.read_groups()[1][0]
    state_dir.close()


def test_target_kind_is_kept(tmp_path: Path) -> None:
    state_dir = StateDirectory(str(tmp_path))
    groups = {"pg": Target("/data", 5, 0.5), "edge": Target("", 5, 0.5, ("192.0.2.100/24",), "addresses")}
    state_dir.save_groups(groups)
    assert state_dir.read_groups() == (groups, [])
