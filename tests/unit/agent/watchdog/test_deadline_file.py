import os
from collections.abc import Callable
from pathlib import Path

import pytest

from agent.watchdog import deadline_file
from agent.watchdog.deadline import Deadline, Moment
from agent.watchdog.deadline_file import DeadlineFile

DEADLINES = {"pg": Deadline(7, Moment(10**12, 9 * 10**11), "n7"), "cache": Deadline(2, Moment(5, 6), "n2")}


@pytest.fixture
def saved(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> DeadlineFile:
    monkeypatch.setattr(deadline_file, "DIRECTORY", str(tmp_path))
    file = DeadlineFile((1, 2))
    file.save(DEADLINES)
    return file


def test_successor_reads_the_last_deadlines_of_its_own_state_directory(saved: DeadlineFile) -> None:
    assert DeadlineFile((1, 2)).read() == DEADLINES
    assert DeadlineFile((1, 3)).read() == {}
    saved.save({"cache": DEADLINES["cache"]})
    assert DeadlineFile((1, 2)).read() == {"cache": DEADLINES["cache"]}
    saved.save({})
    assert not Path(saved.path).exists()


def replace_with_link(path: Path) -> None:
    path.symlink_to(path.rename(path.with_name("elsewhere")))


@pytest.mark.parametrize(
    "damage",
    [
        lambda path: path.write_bytes(path.read_bytes().replace(b"1000000000000", b"2000000000000")),
        lambda path: path.write_bytes(path.read_bytes()[:30]),
        lambda path: path.chmod(0o666),
        lambda path: os.link(path, path.with_name("second name")),
        replace_with_link,
    ],
    ids=["torn", "truncated", "writable by others", "hard link", "symbolic link"],
)
def test_doubtful_file_restores_nothing(saved: DeadlineFile, damage: Callable[[Path], object]) -> None:
    damage(Path(saved.path))
    assert DeadlineFile((1, 2)).read() == {}


@pytest.mark.parametrize(("name", "value"), [("boot_id", "another boot"), ("time_namespace", -1)])
@pytest.mark.usefixtures("saved")
def test_deadlines_of_other_clocks_are_not_restored(monkeypatch: pytest.MonkeyPatch, name: str, value: object) -> None:
    monkeypatch.setattr(deadline_file, name, lambda: value)
    assert DeadlineFile((1, 2)).read() == {}


def test_only_abandoned_files_are_removed(saved: DeadlineFile, tmp_path: Path) -> None:
    abandoned = DeadlineFile((1, 3))
    abandoned.save(DEADLINES)
    unrelated = tmp_path / "unrelated"
    unrelated.touch()
    for path in (abandoned.path, unrelated):
        os.utime(path, (0, 0))
    saved.remove_abandoned_files()
    assert set(tmp_path.iterdir()) == {Path(saved.path), unrelated}
