"""The holder's parsers, and the order in which its ledger releases packets. tests/integration/redis has the holder with real servers."""

from ipaddress import ip_address

import pytest
from hypothesis import given
from hypothesis import strategies as st

from actions.redis.hold.connection import split_replies
from actions.redis.hold.ledger import PING_BYTES, Client, Connection, Ledger, Stream, clients_of, stream_of


def info(offset, history="aa", role="master", backlog=1):
    return f"role:{role}\r\nmaster_replid:{history}\r\nmaster_repl_offset:{offset}\r\nrepl_backlog_active:{backlog}\r\n".encode()


@given(st.lists(st.binary(max_size=30), min_size=1, max_size=4), st.data())
def test_replies_are_returned_only_when_all_are_complete(values, data):
    stream = b"+OK\r\n" + b"".join(b"$%d\r\n%b\r\n" % (len(value), value) for value in values)
    assert split_replies(stream, len(values) + 1) == [b"+OK", *values]
    assert split_replies(stream[: data.draw(st.integers(0, len(stream) - 1))], len(values) + 1) is None


def test_an_info_without_an_offset_is_an_error():
    with pytest.raises(ValueError, match="no replication offset"):
        stream_of(b"role:master\r\n")


@given(st.ip_addresses(), st.integers(1, 65535), st.sampled_from(["", "flags=S", "cmd=ping", "addr=192.0.2.9:1"]))
def test_the_name_of_a_client_changes_nothing(address, port, name):
    host = f"[{address}]" if address.version == 6 else address
    line = f"id=3 addr={host}:{port} laddr={host}:6379 fd=8 name={name} age=1 flags=N db=0 cmd=client|list user=default lib-name={name}\n"
    packed = ip_address(address).packed
    connection = Connection(packed, packed, (6379).to_bytes(2) + port.to_bytes(2))
    assert clients_of(line.encode()) == {connection: Client(is_replica=False, is_monitor=False, last_command=b"client")}


@given(st.lists(st.tuples(st.booleans(), st.sampled_from([0, PING_BYTES, 27, 500])), max_size=30))
def test_a_packet_is_released_only_when_the_standby_has_every_write_before_it(events):
    ledger = Ledger()
    offset = written = 100
    standby = 0
    needs = {}
    ledger.add([], info(offset), 0.0)
    for number, (is_primary, advance) in enumerate(events):
        if is_primary:
            offset += advance
            written = offset if advance > PING_BYTES else written
            needs[packet := b"%d" % number] = written
            ledger.add([packet], info(offset), 0.0)
        else:
            standby = min(offset, standby + advance)
            ledger.confirm(Stream(b"aa", standby, has_backlog=True))
        ledger.take_confirmed()
        held = {packet for batch in ledger.batches for packet in batch.packets}
        assert held == {packet for packet, needed in needs.items() if needed > standby}


@pytest.mark.parametrize("standby", [Stream(b"bb", 900, has_backlog=True), Stream(b"aa", 900, has_backlog=False), None])
def test_a_standby_with_another_history_or_without_its_data_confirms_nothing(standby):
    ledger = Ledger()
    ledger.add([b"reply"], info(100), 0.0)
    ledger.confirm(standby)
    assert ledger.take_confirmed() is None


def test_a_confirmation_does_not_carry_over_to_a_new_history():
    ledger = Ledger()
    ledger.add([], info(900), 0.0)
    ledger.confirm(Stream(b"aa", 900, has_backlog=True))
    ledger.add([b"reply"], info(100, "bb"), 0.0)
    assert ledger.take_confirmed() is None
