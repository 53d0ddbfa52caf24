from __future__ import annotations

import pytest

from actions.base import ActionError
from actions.dns.options import ZonedOptions
from actions.dns.zone import (
    Change,
    ConcurrentUpdate,
    DnsEndpoint,
    RecordKey,
    Records,
    RecordSets,
    RecordType,
    ServerRecords,
    normalise_value,
    parse_epoch,
)
from actions.endpoint import Leader, Superseded
from tests.guards import GUARD

LEADER = Leader("pg-main", 7, "pg1", "192.0.2.11")
DB = RecordKey("db.example.test", RecordType.A)
RW = RecordKey("rw.example.test", RecordType.A)
MARK = RecordKey("_quorate.db.example.test", RecordType.TXT)


class Kept(DnsEndpoint[ZonedOptions]):
    """A zone in memory.

    `secondary_records` adds a second server that lags behind. Another client writes `concurrent_writes` right before each change.
    """

    def __init__(self, found: RecordSets, **more: object) -> None:
        super().__init__(ZonedOptions.model_validate({"provider": "memory", "name": ("db", "rw"), "zone": "example.test", **more}))
        self.found = dict(found)
        self.behind: RecordSets | None = None
        self.meanwhile: RecordSets = {}
        self.changes: tuple[Change, ...] = ()

    async def read(self, keys: tuple[RecordKey, ...]) -> RecordSets:
        return {place: records for place, records in self.found.items() if place in keys}

    async def read_everywhere(self, keys: tuple[RecordKey, ...]) -> tuple[ServerRecords, ...]:
        first = ServerRecords("ns1", await self.read(keys))
        return (first,) if self.behind is None else (first, ServerRecords("ns2", self.behind))

    async def write(self, changes: tuple[Change, ...]) -> None:
        self.found |= self.meanwhile
        if any(self.found.get(change.key) != change.before for change in changes):
            raise ConcurrentUpdate
        self.changes = changes
        for change in changes:
            self.found.pop(change.key, None)
            if change.after is not None:
                self.found[change.key] = change.after


def records(*values: str, ttl: int = 5) -> Records:
    return Records(frozenset(values), ttl)


async def test_only_what_differs_is_changed_and_always_the_epoch_is_compared() -> None:
    kept = Kept({DB: records("192.0.2.11"), RW: records("192.0.2.12"), MARK: records("7 pg1")})
    await kept.update(LEADER, GUARD)
    assert {change.key for change in kept.changes} == {RW, MARK}
    assert kept.found[RW] == records("192.0.2.11")


@pytest.mark.parametrize(
    ("found", "said"),
    [
        ({}, "db.example.test A is missing at ns1, expected 192.0.2.11"),
        ({DB: records("192.0.2.12")}, "db.example.test A is 192.0.2.12 at ns1, expected 192.0.2.11"),
        ({DB: records("192.0.2.11", ttl=3600)}, "db.example.test A is 192.0.2.11 with TTL 3600 s at ns1, expected 192.0.2.11"),
        (
            {DB: records("192.0.2.11"), RecordKey(DB.name, RecordType.AAAA): records("2001:db8::1")},
            "AAAA is 2001:db8::1 at ns1, expected no record",
        ),
        ({DB: records("192.0.2.11"), RW: records("192.0.2.11"), MARK: records("6 pg1")}, "TXT is 6 pg1 at ns1, expected 7 pg1"),
    ],
)
async def test_it_says_what_is_wrong_where(found: RecordSets, said: str) -> None:
    direction = await Kept(found).read_state(LEADER)
    assert not direction.is_current
    assert said in direction.sentence


async def test_one_server_that_has_not_heard_of_it_is_enough() -> None:
    kept = Kept({DB: records("192.0.2.11"), RW: records("192.0.2.11"), MARK: records("7 pg1")})
    assert (await kept.read_state(LEADER)).is_current
    kept.behind = {}
    direction = await kept.read_state(LEADER)
    assert (direction.is_current, direction.epoch) == (False, 7)
    assert "at ns2" in direction.sentence


async def test_another_hand_at_the_same_moment() -> None:
    kept = Kept({MARK: records("6 pg2")})
    kept.meanwhile = {MARK: records("8 pg3")}
    with pytest.raises(Superseded, match=r"_quorate\.db\.example\.test .* epoch 8, which is newer than epoch 7.*delete that record"):
        await kept.update(LEADER, GUARD)
    kept = Kept({MARK: records("6 pg2")})
    kept.meanwhile = {DB: records("192.0.2.99")}
    with pytest.raises(ActionError, match="another client"):
        await kept.update(LEADER, GUARD)


async def test_a_leader_that_is_a_name_has_no_address() -> None:
    named = Leader("pg-main", 7, "pg1", "db1.example.test")
    with pytest.raises(ActionError, match="the address of pg1 is a host name"):
        await Kept({}).read_state(named)
    given = Kept({}, addresses={"pg1": ["192.0.2.11", "2001:DB8::11"]})
    await given.update(named, GUARD)
    assert (await given.read_state(named)).is_current


@pytest.mark.parametrize(
    ("values", "epoch"), [((), None), (("7 pg1",), 7), (("7 pg1", "12 pg2"), 12), (("7",), 7), (("a hand's note",), None), (("7pg",), None)]
)
def test_the_epoch_that_a_mark_names(values: tuple[str, ...], epoch: int | None) -> None:
    assert parse_epoch(records(*values)) == epoch
    assert parse_epoch(None) is None


def test_values_are_compared_in_one_form() -> None:
    assert normalise_value(RecordType.AAAA, "2001:0DB8:0::0011") == "2001:db8::11"
    assert normalise_value(RecordType.TXT, '"7 pg1"') == "7 pg1"
