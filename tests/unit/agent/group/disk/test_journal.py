import asyncio
import os
import stat
import sys
import threading
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import pytest

from agent.group.disk import journal as journal_module
from agent.group.disk.journal import Journal, JournalEntry, JournalOutcome
from agent.toolkit.clock import SystemClock
from agent.toolkit.files import StorageError

Reopen = Callable[..., Awaitable[Journal]]
CLOCK = SystemClock()


@pytest.fixture
async def reopen(tmp_path: Path) -> AsyncIterator[Reopen]:
    """Return a function that opens the journal as a restarted agent would. It closes the earlier instance first."""
    opened: list[Journal] = []

    async def open_journal(incarnation: str = "life-1") -> Journal:
        for journal in opened:
            await journal.close()
        opened.append(Journal.open(tmp_path, incarnation, CLOCK))
        return opened[-1]

    yield open_journal
    for journal in opened:
        await journal.close()


def summary(entry: JournalEntry) -> tuple[object, ...]:
    return entry.begun.command, entry.begun.epoch, entry.begun.group, entry.begun.incarnation, entry.steps


async def test_a_command_that_ended_is_not_unfinished(reopen: Reopen) -> None:
    journal = await reopen()
    entry = await journal.begin("PromoteService", 3, "pg")
    await journal.step(entry, "promote")
    assert [summary(e) for e in journal.unfinished()] == [("PromoteService", 3, "pg", "life-1", ("promote",))]
    await journal.end(entry, JournalOutcome.DONE, "promoted")
    assert journal.unfinished() == ()
    assert (await reopen("life-2")).unfinished() == ()


async def test_unfinished_commands_are_listed_with_their_steps_after_a_restart(reopen: Reopen) -> None:
    journal = await reopen()
    first = await journal.begin("PromoteService", 3, "pg")
    await journal.step(first, "write files")
    second = await journal.begin("SetSyncNames", 3, "pg")
    await journal.step(first, "promote")
    later = await reopen("life-2")
    third = await later.begin("StartService", 4, "pg")
    assert [summary(e) for e in later.unfinished()] == [
        ("PromoteService", 3, "pg", "life-1", ("write files", "promote")),
        ("SetSyncNames", 3, "pg", "life-1", ()),
        ("StartService", 4, "pg", "life-2", ()),
    ]
    for entry in (first, second, third):
        await later.end(entry, JournalOutcome.DROPPED, "of an earlier life")
    assert (await reopen("life-3")).unfinished() == ()


async def test_each_line_is_written_at_once_and_a_start_is_synced(reopen: Reopen, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    journal = await reopen()
    synced = []
    real = os.fsync

    def fsync(fd: int) -> None:
        synced.append((tmp_path / "journal.jsonl").read_bytes().count(b"\n"))
        real(fd)

    monkeypatch.setattr(os, "fsync", fsync)
    entry = await journal.begin("StartService", 3, "pg")
    await journal.step(entry, "start")
    await journal.end(entry, JournalOutcome.DONE, "")
    assert (synced, (tmp_path / "journal.jsonl").read_bytes().count(b"\n")) == ([1], 3)
    assert stat.S_IMODE((tmp_path / "journal.jsonl").stat().st_mode) == 0o600


@pytest.mark.parametrize("torn", [b"{", b'{"class":"Ended","entry":', b"\xff\xff"])
async def test_torn_last_line_is_dropped_and_the_next_line_is_intact(reopen: Reopen, tmp_path: Path, torn: bytes) -> None:
    journal = await reopen()
    entry = await journal.begin("StartService", 3, "pg")
    with (tmp_path / "journal.jsonl").open("ab") as file:
        file.write(torn)
    later = await reopen("life-2")
    assert [e.begun.entry for e in later.unfinished()] == [entry]
    await later.end(entry, JournalOutcome.DROPPED, "")
    assert (await reopen("life-3")).unfinished() == ()


async def test_a_damaged_line_in_the_middle_is_left_out(reopen: Reopen, tmp_path: Path) -> None:
    journal = await reopen()
    await journal.begin("StartService", 3, "pg")
    with (tmp_path / "journal.jsonl").open("ab") as file:
        file.write(b'junk\n{"entry": "x", "wall_s": 1.0}\n')
    later = await reopen("life-2")
    await later.begin("StopService", 3, "pg")
    assert [e.begun.command for e in (await reopen("life-3")).unfinished()] == ["StartService", "StopService"]


async def test_step_of_a_closed_or_unknown_entry_raises_and_an_empty_id_is_ignored(reopen: Reopen, tmp_path: Path) -> None:
    journal = await reopen()
    entry = await journal.begin("StartService", 3, "pg")
    await journal.end(entry, JournalOutcome.DONE, "")
    size = (tmp_path / "journal.jsonl").stat().st_size
    for call in (journal.step(entry, "again"), journal.end(entry, JournalOutcome.DONE, ""), journal.step("unknown", "x")):
        with pytest.raises(ValueError, match="was begun"):
            await call
    await journal.step("", "kill")
    assert (tmp_path / "journal.jsonl").stat().st_size == size


async def test_rotation_bounds_the_journal_and_keeps_unfinished_entries(
    reopen: Reopen, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(journal_module, "MAX_BYTES", 2000)
    journal = await reopen()
    unfinished = await journal.begin("PromoteService", 3, "pg")
    await journal.step(unfinished, "promote")
    for _ in range(40):
        entry = await journal.begin("StartService", 3, "pg")
        await journal.end(entry, JournalOutcome.DONE, "x" * 200)
        assert (tmp_path / "journal.jsonl").stat().st_size <= 2000
    assert sorted(file.name for file in tmp_path.iterdir()) == ["journal.jsonl", "journal.old"]
    assert (tmp_path / "journal.old").stat().st_size <= 2000
    assert [summary(e) for e in (await reopen("life-2")).unfinished()] == [("PromoteService", 3, "pg", "life-1", ("promote",))]


async def test_a_crash_between_the_renames_of_a_rotation_loses_nothing(reopen: Reopen, tmp_path: Path) -> None:
    journal = await reopen()
    entry = await journal.begin("StartService", 3, "pg")
    (tmp_path / "journal.jsonl").rename(tmp_path / "journal.old")
    assert [e.begun.entry for e in (await reopen("life-2")).unfinished()] == [entry]


async def test_full_disk_raises_a_storage_error_and_changes_nothing(
    reopen: Reopen, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    journal = await reopen()
    entry = await journal.begin("StartService", 3, "pg")
    real = os.write
    calls = list[int]()

    def write(fd: int, content: memoryview) -> int:
        calls.append(fd)
        if len(calls) == 1:
            return real(fd, content[:10])  # a partial write, after which the disk is full
        raise OSError(28, "No space left on device")

    size = (tmp_path / "journal.jsonl").stat().st_size
    monkeypatch.setattr(os, "write", write)
    with pytest.raises(StorageError, match=r"cannot write .*journal\.jsonl: No space left on device"):
        await journal.step(entry, "start")
    assert journal.unfinished()[0].steps == ()
    assert (tmp_path / "journal.jsonl").stat().st_size == size
    monkeypatch.setattr(os, "write", real)
    await journal.step(entry, "start")
    assert [e.steps for e in (await reopen("life-2")).unfinished()] == [("start",)]


async def test_a_full_disk_while_rotating_leaves_the_journal_as_it_was(
    reopen: Reopen, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    journal = await reopen()
    entry = await journal.begin("StartService", 3, "pg")
    monkeypatch.setattr(journal_module, "MAX_BYTES", 10)
    (tmp_path / "journal.new").symlink_to("/dev/full")
    with pytest.raises(StorageError, match="No space left on device"):
        await journal.step(entry, "start")
    monkeypatch.setattr(journal_module, "MAX_BYTES", 1 << 20)
    await journal.step(entry, "start")
    assert [e.steps for e in (await reopen("life-2")).unfinished()] == [("start",)]


async def test_write_to_a_hung_disk_times_out_and_is_not_applied_later(
    reopen: Reopen, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    journal = await reopen()
    release = threading.Event()
    entry = await journal.begin("StartService", 3, "pg")
    monkeypatch.setattr(journal_module, "WRITE_TIMEOUT_S", 0.05)
    journal._worker.post(lambda: release.wait(10))
    with pytest.raises(StorageError, match=r"timed out after 0\.05 s"):
        await journal.step(entry, "start")
    release.set()
    monkeypatch.setattr(journal_module, "WRITE_TIMEOUT_S", 5.0)
    await journal.end(entry, JournalOutcome.FAILED, "")
    assert b"Stepping" not in (tmp_path / "journal.jsonl").read_bytes()


def test_unusable_journal_path_raises_a_storage_error(tmp_path: Path) -> None:
    (tmp_path / "journal.jsonl").mkdir()
    with pytest.raises(StorageError, match=r"cannot write .*journal\.jsonl: Is a directory"):
        Journal.open(tmp_path, "life-1", CLOCK)


async def test_journal_of_a_killed_agent_has_every_step_that_it_began(reopen: Reopen, tmp_path: Path) -> None:
    code = f"""
import asyncio
from pathlib import Path
from agent.toolkit.clock import SystemClock
from agent.group.disk.journal import Journal
async def main():
    journal = Journal.open(Path({str(tmp_path)!r}), "life-1", SystemClock())
    entry = await journal.begin("PromoteService", 3, "pg")
    for number in range(1000000):
        await journal.step(entry, str(number))
        print(number, flush=True)
asyncio.run(main())
"""
    child = await asyncio.create_subprocess_exec(sys.executable, "-c", code, stdout=asyncio.subprocess.PIPE)
    assert child.stdout is not None
    for _ in range(20):
        await child.stdout.readline()
    child.kill()
    reported_steps = 20 + (await child.communicate())[0].count(b"\n")
    steps = (await reopen("life-2")).unfinished()[0].steps
    assert steps == tuple(str(number) for number in range(len(steps)))
    assert len(steps) in {reported_steps, reported_steps + 1}
