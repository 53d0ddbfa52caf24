import asyncio
import json
import os
import stat
import threading
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import pytest
import structlog

from agent.decision.high_water_mark import HighWaterMark, TimedMark
from agent.decision.lease_record import Acknowledged, CompleteServer, LeaseRecord, LeaseState, Override, Position, Terms
from agent.group.disk import state_directory as node_state
from agent.group.disk.state_directory import GroupState, OwnPromotion, SentVote, StateDirectory, TakeoverIntent, Writer
from agent.toolkit.files import StorageError
from tests.polling import WAIT_LIMIT_S

WRITER = Writer("boot-1", "machine-1", "incarnation-1")
FULL_STATE = GroupState(
    highest=HighWaterMark(3, 700),
    coordinator="store-1",
    vote=SentVote(3, down=True, over_index=17),
    takeover=TakeoverIntent(4, 99),
    own_promotions=(OwnPromotion(1, 2), OwnPromotion(3, 4)),
    session="session-1",
)

OpenStateDir = Callable[..., StateDirectory]


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "a"


@pytest.fixture
def open_state_dir(path: Path) -> Iterator[OpenStateDir]:
    """Return a function that opens the state directory as a restarted agent would. It closes the earlier instance first."""
    opened: list[StateDirectory] = []

    def reopen(writer: Writer = WRITER) -> StateDirectory:
        for state_dir in opened:
            state_dir.close()
        opened.append(StateDirectory.open(path, writer))
        return opened[-1]

    yield reopen
    for state_dir in opened:
        state_dir.close()


# ---------------------------------------------------------------------------------------------------- opening


def test_state_directory_is_accessible_only_to_its_owner(open_state_dir: OpenStateDir) -> None:
    assert stat.S_IMODE(open_state_dir().path.stat().st_mode) == 0o700


def test_unusable_state_directory_raises_a_storage_error(path: Path, tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(StorageError, match="Not a directory"):
        StateDirectory.open(tmp_path / "file" / "a", WRITER)
    path.mkdir()
    (path / "groups").touch()
    with pytest.raises(StorageError, match=r"cannot write .*/groups"):
        StateDirectory.open(path, WRITER)
    (path / "groups").unlink()
    StateDirectory.open(path, WRITER).close()


# ---------------------------------------------------------------------------------------------------- saving and loading


async def test_saved_state_is_loaded_with_its_writer(open_state_dir: OpenStateDir) -> None:
    assert await open_state_dir().save("pg", FULL_STATE, durable=True)
    later = open_state_dir(Writer("boot-2", "machine-1", "incarnation-2"))
    assert later.load("pg") == replace(FULL_STATE, writer=WRITER)
    await later.save("pg", later.load("pg"), durable=True)
    reloaded = open_state_dir(Writer("boot-2", "machine-1", "incarnation-3")).load("pg")
    assert reloaded.writer == Writer("boot-2", "machine-1", "incarnation-2")


async def test_each_group_has_its_own_state(open_state_dir: OpenStateDir) -> None:
    state_dir = open_state_dir()
    await state_dir.save("pg", FULL_STATE, durable=True)
    await state_dir.save("redis", GroupState(highest=HighWaterMark(9, 9)), durable=True)
    assert state_dir.load("pg").highest == HighWaterMark(3, 700)
    assert state_dir.load("redis").highest == HighWaterMark(9, 9)


async def test_service_without_renewals_advances_only_the_time_of_the_mark(open_state_dir: OpenStateDir, monkeypatch) -> None:
    monkeypatch.setattr(node_state, "HIGH_WATER_TIMEOUT_S", WAIT_LIMIT_S)
    state_dir = open_state_dir()
    state_dir.note_served("new", 1000.0)
    await state_dir.save("pg-main", FULL_STATE, durable=False)
    state_dir.note_served("pg-main", 2000.0)
    await state_dir.save("other", FULL_STATE, durable=True)  # waits for the earlier writes
    assert (state_dir.last_seen("new"), state_dir.last_seen("pg-main")) == (None, TimedMark(FULL_STATE.highest, 2000.0))


def test_state_that_was_never_saved_is_marked_as_lost(open_state_dir: OpenStateDir) -> None:
    state_dir = open_state_dir()
    assert state_dir.load("pg") == GroupState(lost=True)
    assert state_dir.problems == ()


@pytest.mark.parametrize("content", [b"", b"{", b"[]", b"\xff", b'{"highest": {"epoch": "3", "sequence": 0}}', b'{"unknown": 1}'])
async def test_corrupt_state_is_marked_as_lost_but_keeps_the_high_water_mark(
    path: Path, open_state_dir: OpenStateDir, content: bytes
) -> None:
    state_dir = open_state_dir()
    await state_dir.save("pg", FULL_STATE, durable=True)
    await state_dir.save("pg", replace(FULL_STATE, highest=HighWaterMark(3, 800)), durable=False)
    (path / "groups" / "pg.json").write_bytes(content)
    state_dir = open_state_dir()
    assert state_dir.load("pg") == GroupState(highest=HighWaterMark(3, 800), lost=True)
    assert state_dir.problems == ("the saved state of group pg is corrupt and was reset",)


async def test_lost_mark_stays_until_the_caller_clears_it(open_state_dir: OpenStateDir) -> None:
    state_dir = open_state_dir()
    await state_dir.save("pg", replace(state_dir.load("pg"), session="s"), durable=True)
    assert open_state_dir().load("pg").lost
    state_dir = open_state_dir()
    await state_dir.save("pg", replace(state_dir.load("pg"), lost=False), durable=True)
    assert not open_state_dir().load("pg").lost


async def test_state_from_another_machine_is_marked_as_lost_but_keeps_the_high_water_mark(open_state_dir: OpenStateDir) -> None:
    await open_state_dir().save("pg", FULL_STATE, durable=True)
    state_dir = open_state_dir(Writer("boot-1", "machine-2", "incarnation-1"))
    moved = state_dir.load("pg")
    assert state_dir.problems == ("the saved state of group pg was written on another machine and was reset",)
    assert moved.lost
    assert moved.session is None
    assert (moved.highest, moved.vote, moved.takeover, moved.own_promotions) == (
        FULL_STATE.highest,
        FULL_STATE.vote,
        FULL_STATE.takeover,
        FULL_STATE.own_promotions,
    )


async def test_non_durable_save_writes_only_the_high_water_mark_without_fsync(
    path: Path, open_state_dir: OpenStateDir, monkeypatch: pytest.MonkeyPatch
) -> None:
    state_dir = open_state_dir()
    await state_dir.save("pg", FULL_STATE, durable=True)
    before = (path / "groups" / "pg.json").read_bytes()
    synced: list[int] = []
    monkeypatch.setattr(os, "fsync", synced.append)
    assert await state_dir.save("pg", replace(FULL_STATE, highest=HighWaterMark(3, 701), vote=None), durable=False)
    assert synced == []
    assert (path / "groups" / "pg.json").read_bytes() == before
    assert open_state_dir().load("pg") == replace(FULL_STATE, highest=HighWaterMark(3, 701), writer=WRITER)
    state_dir = open_state_dir()
    await state_dir.save("pg", replace(FULL_STATE, highest=HighWaterMark(4, 0)), durable=True)
    assert open_state_dir().load("pg").highest == HighWaterMark(4, 0), "an old high-water mark must not override a newer state"


async def test_torn_high_water_file_is_ignored(path: Path, open_state_dir: OpenStateDir) -> None:
    state_dir = open_state_dir()
    await state_dir.save("pg", FULL_STATE, durable=True)
    (path / "groups" / "pg.height.json").write_bytes(b'{"epoch": 9')
    assert open_state_dir().load("pg").highest == FULL_STATE.highest


async def test_number_of_stored_promotions_is_limited(open_state_dir: OpenStateDir) -> None:
    many = tuple(OwnPromotion(n, n) for n in range(node_state.MAX_PROMOTIONS + 5))
    await open_state_dir().save("pg", GroupState(own_promotions=many), durable=True)
    assert open_state_dir().load("pg").own_promotions == many[5:]


# ---------------------------------------------------------------------------------------------------- a disk that fails


async def test_full_disk_raises_for_a_durable_save_and_is_only_reported_otherwise(path: Path, open_state_dir: OpenStateDir) -> None:
    state_dir = open_state_dir()
    await state_dir.save("pg", FULL_STATE, durable=True)
    for name in ("pg.json.new", "pg.height.json.new"):
        (path / "groups" / name).symlink_to("/dev/full")
    with structlog.testing.capture_logs() as logged:
        assert not await state_dir.save("pg", replace(FULL_STATE, highest=HighWaterMark(3, 701)), durable=False)
        assert state_dir.problems == ("cannot write to the state directory (No space left on device)",)
        with pytest.raises(StorageError, match=r"cannot write .*pg\.json: No space left on device"):
            await state_dir.save("pg", replace(FULL_STATE, vote=None), durable=True)
    assert [line["reason"] for line in logged] == list(state_dir.problems), "logged once"
    assert await state_dir.save("pg", replace(FULL_STATE, highest=HighWaterMark(3, 703)), durable=False), "there is free space again"
    assert state_dir.problems == ()
    assert open_state_dir().load("pg") == replace(FULL_STATE, highest=HighWaterMark(3, 703), writer=WRITER)


async def test_save_to_a_hung_disk_times_out_and_is_not_applied_later(
    path: Path, open_state_dir: OpenStateDir, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(node_state, "SAVE_TIMEOUT_S", 0.05)
    state_dir = open_state_dir()
    release = threading.Event()
    state_dir._worker.post(lambda: release.wait(10))
    with pytest.raises(StorageError, match=r"timed out after 0\.05 s"):
        await state_dir.save("pg", FULL_STATE, durable=True)
    assert not await state_dir.save("pg", FULL_STATE, durable=False)
    release.set()
    monkeypatch.setattr(node_state, "SAVE_TIMEOUT_S", 5.0)
    await state_dir.save("redis", FULL_STATE, durable=True)
    assert sorted(file.name for file in (path / "groups").iterdir()) == ["redis.json"]


async def test_hung_disk_does_not_block_a_renewal(open_state_dir: OpenStateDir, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each renewal saves its high-water mark before it arms the watchdog. A hung state directory must not get a healthy primary killed."""
    monkeypatch.setattr(node_state, "SAVE_TIMEOUT_S", 2 * WAIT_LIMIT_S)
    state_dir = open_state_dir()
    release = threading.Event()
    state_dir._worker.post(lambda: release.wait(2 * WAIT_LIMIT_S))
    try:
        async with asyncio.timeout(WAIT_LIMIT_S):
            assert not await state_dir.save("pg", FULL_STATE, durable=False)
    finally:
        release.set()


async def test_state_file_is_plain_json_and_private(path: Path, open_state_dir: OpenStateDir) -> None:
    await open_state_dir().save("pg", FULL_STATE, durable=True)
    raw = json.loads((path / "groups" / "pg.json").read_bytes())
    assert raw["vote"] == {"epoch": 3, "down": True, "over_index": 17, "settled": False}
    assert stat.S_IMODE((path / "groups" / "pg.json").stat().st_mode) == 0o600


# ---------------------------------------------------------------------------------------------------- upgrades and downgrades

FIELDS_OF_0_6 = (
    "highest coordinator vote takeover own_promotions took_writes session lost promise kept_records told shared shared_before writer "
    "joined_epoch recovered_epoch site move_epoch seen_timeline"
)
RECORD_FIELDS_OF_0_6 = (
    "group holder incarnation epoch sequence nonce terms state voters votes_needed sync_set had_all promotions paused heir final_position "
    "wrote_to debts system_identifier prior_wait_s cause forced_epochs shared protocol acknowledged overrides has_unprotected_commits "
    "lost_bytes required"
)
RECORD = LeaseRecord("pg", "a", "boot-1", 3, 7, "n7", Terms(5.0, 0.5), LeaseState.HELD, ("a", "b", "c"), 2)


async def test_a_leaders_state_has_no_field_that_version_0_6_rejects(path: Path, open_state_dir: OpenStateDir) -> None:
    record = replace(RECORD, acknowledged=Acknowledged("a", 2, 4096))
    state = replace(FULL_STATE, joined_epoch=1, kept_records=(record,))
    await open_state_dir().save("pg", replace(state, kept_records=(replace(record, required=Position(2, 4000)),)), durable=True)
    raw = json.loads((path / "groups" / "pg.json").read_bytes())
    assert set(raw) == set(FIELDS_OF_0_6.split())
    assert set(raw["kept_records"][0]) == set(RECORD_FIELDS_OF_0_6.split())
    assert open_state_dir().load("pg") == replace(state, writer=WRITER)


async def test_a_kept_record_keeps_its_complete_servers_where_0_6_0_does_not_look(path: Path, open_state_dir: OpenStateDir) -> None:
    """Without them, a restarted leader would renew a record which claims that the sync set has the writes on disk."""
    record = replace(RECORD, sync_set=("b",), complete_servers=(CompleteServer("a", "run-a", "boot"), CompleteServer("b", "run-b")))
    await open_state_dir().save("pg", replace(FULL_STATE, kept_records=(record,)), durable=True)
    assert open_state_dir().load("pg").kept_records == (record,)
    assert "complete_servers" not in (path / "groups" / "pg.json").read_text()


async def test_the_state_after_a_recovery_and_a_site_move_is_kept(open_state_dir: OpenStateDir) -> None:
    record = replace(RECORD, overrides=(Override(3, "a", 2, Position(1, 4096)),))
    state = replace(FULL_STATE, joined_epoch=3, recovered_epoch=3, site="west", move_epoch=4, kept_records=(record,), writer=WRITER)
    await open_state_dir().save("pg", state, durable=True)
    assert open_state_dir().load("pg") == state


@pytest.mark.parametrize("name", ["pg.json", "pg.joined.json"])
async def test_corrupt_state_file_also_discards_the_epoch_in_which_the_node_joined(
    path: Path, open_state_dir: OpenStateDir, name: str
) -> None:
    await open_state_dir().save("pg", replace(FULL_STATE, joined_epoch=2), durable=True)
    (path / "groups" / name).write_bytes(b"{")
    state_dir = open_state_dir()
    await state_dir.save("pg", state_dir.load("pg"), durable=True)
    assert open_state_dir().load("pg") == GroupState(lost=True, writer=WRITER)


async def test_new_epoch_is_not_saved_if_the_joined_epoch_file_cannot_be_written(path: Path, open_state_dir: OpenStateDir) -> None:
    """A state without a joined epoch counts as having joined in its highest epoch, which may be that of an override."""
    state_dir = open_state_dir()
    await state_dir.save("pg", FULL_STATE, durable=True)
    (path / "groups" / "pg.joined.json.new").symlink_to("/dev/full")
    with pytest.raises(StorageError):
        await state_dir.save("pg", replace(FULL_STATE, highest=HighWaterMark(4, 0), joined_epoch=3), durable=True)
    assert open_state_dir().load("pg").highest == FULL_STATE.highest
