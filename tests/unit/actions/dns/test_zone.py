import pytest

from actions.base import ActionError
from actions.dns.name_servers import NameServer
from actions.dns.options import ZonedOptions
from actions.dns.records import Change, Listing, RecordKey, Records, RecordSets, RecordType, normalise_value
from actions.dns.zone import READS_PER_DISCOVERY, ChangeRejected, DnsEndpoint, parse_epoch
from actions.endpoint import Leader, Superseded
from tests.guards import GUARD

LEADER = Leader("pg-main", 7, "pg1", "192.0.2.11")
DB = RecordKey("db.example.test", RecordType.A)
RW = RecordKey("rw.example.test", RecordType.A)
EPOCH_RECORD = RecordKey("_quorate.db.example.test", RecordType.TXT)


class InMemoryZone(DnsEndpoint[ZonedOptions]):
    """A zone in memory, with one name server. Another client writes `concurrent_writes` right before each change."""

    def __init__(self, record_sets: RecordSets, **extra_options: object) -> None:
        options = ZonedOptions.model_validate({"provider": "memory", "name": ("db", "rw"), "zone": "example.test", **extra_options})
        super().__init__(options, None, self._serve)
        self.record_sets = dict(record_sets)
        self.served = self.record_sets
        self.name_server = "ns1"
        self.queries: list[tuple[str, RecordKey]] = []
        self.concurrent_writes: RecordSets = {}
        self.changes: tuple[Change, ...] = ()

    async def read(self, keys: tuple[RecordKey, ...]) -> Listing:
        return Listing({key: records for key, records in self.record_sets.items() if key in keys})

    async def find_name_servers(self, port: int = 53) -> tuple[NameServer, ...]:
        return (NameServer(self.name_server, self.name_server, port),)

    async def _serve(self, server: tuple[str, int], _: str, keys: tuple[RecordKey, ...]) -> RecordSets:
        self.queries += [(server[0], key) for key in keys]
        return self.served

    async def write(self, changes: tuple[Change, ...], _: Listing) -> None:
        self.record_sets |= self.concurrent_writes
        if any(self.record_sets.get(change.key) != change.before for change in changes):
            raise ChangeRejected
        self.changes = changes
        for change in changes:
            self.record_sets.pop(change.key, None)
            if change.after is not None:
                self.record_sets[change.key] = change.after


def records(*values: str, ttl: int = 5) -> Records:
    return Records(frozenset(values), ttl)


async def test_update_writes_only_differing_records_and_always_compares_the_epoch() -> None:
    zone = InMemoryZone({DB: records("192.0.2.11"), RW: records("192.0.2.12"), EPOCH_RECORD: records("7 pg1")})
    await zone.update(LEADER, GUARD)
    assert {change.key for change in zone.changes} == {RW, EPOCH_RECORD}
    assert zone.record_sets[RW] == records("192.0.2.11")


@pytest.mark.parametrize(
    ("record_sets", "message"),
    [
        ({}, "db.example.test A is missing, expected 192.0.2.11"),
        ({DB: records("192.0.2.12")}, "db.example.test A is 192.0.2.12, expected 192.0.2.11"),
        ({DB: records("192.0.2.11", ttl=3600)}, "db.example.test A is 192.0.2.11 with TTL 3600 s, expected 192.0.2.11"),
        (
            {DB: records("192.0.2.11"), RecordKey(DB.name, RecordType.AAAA): records("2001:db8::1")},
            "AAAA is 2001:db8::1, expected no record",
        ),
        ({DB: records("192.0.2.11"), RW: records("192.0.2.11"), EPOCH_RECORD: records("6 pg1")}, "TXT is 6 pg1, expected 7 pg1"),
    ],
)
async def test_endpoint_state_reports_which_record_is_wrong(record_sets: RecordSets, message: str) -> None:
    state = await InMemoryZone(record_sets).read_state(LEADER)
    assert not state.is_current
    assert message in state.sentence


async def test_name_servers_are_asked_for_all_names_until_they_have_them_and_are_looked_up_again() -> None:
    zone = InMemoryZone({DB: records("192.0.2.11"), RW: records("192.0.2.11"), EPOCH_RECORD: records("7 pg1")})
    zone.served = zone.record_sets | {RW: records("192.0.2.12")}
    for _ in range(2):
        state = await zone.read_state(LEADER)
        assert (state.is_pending, state.sentence) == (True, "rw.example.test A is 192.0.2.12 at ns1, expected 192.0.2.11")
    zone.served = zone.record_sets
    assert (await zone.read_state(LEADER)).is_current
    zone.queries.clear()
    zone.name_server = "ns2"
    for _ in range(READS_PER_DISCOVERY):
        assert (await zone.read_state(LEADER)).is_current
    assert {key.name for _, key in zone.queries} == {DB.name, EPOCH_RECORD.name}
    assert (zone.queries[0][0], zone.queries[-1][0]) == ("ns1", "ns2")


async def test_concurrent_write_by_another_client_fails_the_update() -> None:
    zone = InMemoryZone({EPOCH_RECORD: records("6 pg2")})
    zone.concurrent_writes = {EPOCH_RECORD: records("8 pg3")}
    with pytest.raises(Superseded, match=r"_quorate\.db\.example\.test .* epoch 8, which is newer than epoch 7.*delete that record"):
        await zone.update(LEADER, GUARD)
    zone = InMemoryZone({EPOCH_RECORD: records("6 pg2")})
    zone.concurrent_writes = {DB: records("192.0.2.99")}
    with pytest.raises(ActionError, match="another client"):
        await zone.update(LEADER, GUARD)


async def test_leader_with_a_host_name_needs_configured_addresses() -> None:
    leader = Leader("pg-main", 7, "pg1", "db1.example.test")
    with pytest.raises(ActionError, match="the address of pg1 is a host name"):
        await InMemoryZone({}).read_state(leader)
    with_addresses = InMemoryZone({}, addresses={"pg1": ["192.0.2.11", "2001:DB8::11"]})
    await with_addresses.update(leader, GUARD)
    assert (await with_addresses.read_state(leader)).is_current


@pytest.mark.parametrize(
    ("values", "epoch"), [((), None), (("7 pg1",), 7), (("7 pg1", "12 pg2"), 12), (("7",), 7), (("a hand's note",), None), (("7pg",), None)]
)
def test_epoch_is_parsed_from_the_txt_record(values: tuple[str, ...], epoch: int | None) -> None:
    assert parse_epoch(records(*values)) == epoch
    assert parse_epoch(None) is None


def test_record_values_are_normalised_for_comparison() -> None:
    assert normalise_value(RecordType.AAAA, "2001:0DB8:0::0011") == "2001:db8::11"
    assert normalise_value(RecordType.TXT, '"7 pg1"') == "7 pg1"
