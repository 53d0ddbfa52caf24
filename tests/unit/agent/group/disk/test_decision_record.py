import asyncio
import json
from dataclasses import replace
from pathlib import Path

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from agent.decision import command
from agent.decision.command import Command, FenceService
from agent.decision.group import Candidacy, Durability, GroupSpec, OnCrash
from agent.decision.lease import Terms
from agent.decision.memory import Memory
from agent.decision.view import CoordinationView, FenceView, LeaseView, ServiceState, ServiceView, View
from agent.group.disk import decision_record as record_module
from agent.group.disk.decision_record import DecisionRecord, RecordRing, decode_record, encode_record, load_record
from agent.toolkit.codec import CodecError, dumps, from_json, loads, to_json
from agent.toolkit.errors import UsageError
from agent.toolkit.instant import Instant
from tests.polling import eventually_async

COMMANDS = sorted(
    (c for c in vars(command).values() if isinstance(c, type) and issubclass(c, Command) and c is not Command), key=lambda c: c.__name__
)
"""Every command class, so that a new one is tested without a change here."""
SPEC = GroupSpec(
    name="pg",
    engine="postgres",
    members={"a": Candidacy(), "b": Candidacy(priority=90)},
    witnesses=("c",),
    terms=Terms(5.0, 0.5),
    renew_s=1.0,
    patience_s=10.0,
    durability=Durability.SYNC,
    max_lag_bytes=1 << 20,
    on_crash=OnCrash.FAILOVER,
    restart_timeout_s=10.0,
    sync_timeout_s=3.0,
    cooldown_s=60.0,
    required_fences=frozenset(),
)
VIEW = View(
    node="a",
    incarnation="boot-1",
    group=SPEC,
    coordination=CoordinationView(None),
    lease=LeaseView(),
    held_lease=None,
    service=ServiceView(ServiceState.DOWN),
    fences=FenceView(frozenset()),
)
RECORD = DecisionRecord(
    1_700_000_000.0, Instant(5, 6), Memory(), VIEW, "fence", "the lease ran out", (FenceService(3, "the lease ran out"),)
)

finite_floats = st.floats(allow_nan=False, allow_infinity=False)
st.register_type_strategy(float, finite_floats)
any_command = st.sampled_from(COMMANDS).flatmap(st.from_type)
st.register_type_strategy(command.AnyCommand, any_command)


@pytest.mark.parametrize("kind", COMMANDS, ids=lambda kind: kind.__name__)
@settings(max_examples=settings().max_examples // 5, suppress_health_check=[HealthCheck.too_slow, HealthCheck.differing_executors])
@given(data=st.data())
def test_every_command_survives_encoding_and_decoding(kind: type[Command], data: st.DataObject) -> None:
    value = data.draw(st.from_type(kind))
    decoded = loads(Command, dumps(value))
    assert decoded == value
    assert type(decoded) is kind


@pytest.mark.extended
@settings(max_examples=15, suppress_health_check=list(HealthCheck))
@given(st.from_type(View), st.from_type(Memory), st.lists(any_command, max_size=3).map(tuple))
def test_any_view_and_memory_survive_encoding_and_decoding(view: View, memory: Memory, commands: tuple[Command, ...]) -> None:
    record = replace(RECORD, view=view, memory=memory, commands=commands)
    decoded = loads(DecisionRecord, dumps(record))
    assert decoded == record
    assert dumps(decoded) == dumps(record)


def test_encoded_command_is_tagged_with_its_class() -> None:
    raw = to_json(RECORD)
    assert isinstance(raw, dict)
    assert raw["commands"] == [
        {"class": "FenceService", "epoch": 3, "cause": "the lease ran out", "releases_lease": False, "position": None}
    ]


def test_record_without_a_newer_field_is_still_readable() -> None:
    raw = json.loads(dumps(RECORD))
    del raw["view"]["observation"]
    assert from_json(DecisionRecord, raw) == RECORD


def test_invalid_field_is_reported_with_its_path() -> None:
    raw = json.loads(dumps(RECORD))
    raw["view"]["group"]["members"]["b"]["priority"] = "high"
    with pytest.raises(CodecError, match=r"Expected `int`, got `str` - at `\$\.view\.group\.members\[\.\.\.\]\.priority`"):
        from_json(DecisionRecord, raw)


# ---------------------------------------------------------------------------------------------------- the ring


def record_names(state_dir: Path) -> list[str]:
    return sorted(file.name for file in (state_dir / "records").iterdir())


async def store(state_dir: Path, *records: DecisionRecord) -> None:
    ring = RecordRing.open(state_dir)
    for record in records:
        ring.add(record)
    await ring.close()


async def test_records_are_written_in_order_when_the_ring_is_closed(tmp_path: Path) -> None:
    other = replace(RECORD, view=replace(VIEW, group=replace(SPEC, name="redis")))
    await store(tmp_path, RECORD, other)
    assert record_names(tmp_path) == ["00000001-pg.json", "00000002-redis.json"]
    assert [load_record(tmp_path / "records" / name) for name in record_names(tmp_path)] == [RECORD, other]


async def test_records_are_written_after_an_idle_delay(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(record_module, "IDLE_DELAY_S", 0.01)
    ring = RecordRing.open(tmp_path)
    for name in ("00000001-pg.json", "00000002-pg.json"):
        ring.add(RECORD)
        await eventually_async((tmp_path / "records" / name).exists, 5, "the record is written")
    await ring.close()


async def test_records_are_written_before_the_idle_delay_if_many_are_pending(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(record_module, "IDLE_DELAY_S", 3600)
    monkeypatch.setattr(record_module, "MAX_PENDING", 6)
    ring = RecordRing.open(tmp_path)
    ring.add(RECORD)
    ring.add(RECORD)
    await asyncio.sleep(0)  # the writer starts, and would have dequeued a record by now
    assert len(ring._pending) == 2
    ring.add(RECORD)
    await eventually_async((tmp_path / "records" / "00000003-pg.json").exists, 5, "all three are written")
    await ring.close()


async def test_oldest_records_are_deleted_including_those_of_earlier_runs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(record_module, "MAX_FILES", 3)
    for _ in range(3):
        await store(tmp_path, RECORD, RECORD)
    (tmp_path / "records" / "note.txt").touch()
    await store(tmp_path, RECORD)
    assert record_names(tmp_path) == ["00000005-pg.json", "00000006-pg.json", "00000007-pg.json", "note.txt"]


async def test_a_record_that_is_too_large_is_not_written(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(record_module, "MAX_BYTES", 100)
    await store(tmp_path, RECORD)
    assert record_names(tmp_path) == []


async def test_full_disk_or_unencodable_value_loses_only_that_record(tmp_path: Path) -> None:
    await store(tmp_path)
    (tmp_path / "records" / "00000001-pg.json.new").symlink_to("/dev/full")
    await store(tmp_path, replace(RECORD, rule="full"), replace(RECORD, wall_s=float("nan")), RECORD)
    assert [load_record(file) for file in (tmp_path / "records").iterdir()] == [RECORD]


@pytest.mark.parametrize(("content", "message"), [(b"{", "invalid JSON"), (b'{"now": 1}', r"\$\.now"), (None, "No such file")])
def test_loading_an_invalid_record_file_raises_a_usage_error(tmp_path: Path, content: bytes | None, message: str) -> None:
    path = tmp_path / "record.json"
    if content is not None:
        path.write_bytes(content)
    with pytest.raises(UsageError, match=message):
        load_record(path)


def test_paused_fence_is_stored_under_its_released_name() -> None:
    record = replace(RECORD, view=replace(VIEW, fences=FenceView(frozenset(), paused=True)))
    fences = json.loads(encode_record(record))["view"]["fences"]
    assert (fences["suspended"], "paused" in fences) == (True, False)
    assert decode_record(encode_record(record)) == record
