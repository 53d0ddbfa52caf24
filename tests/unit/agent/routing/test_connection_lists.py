from hypothesis import given
from hypothesis import strategies as st

from agent.routing.connection_lists import MAX_CHANGES, ConnectionList, ConnectionUpdate
from agent.toolkit.codec import dumps
from agent.web.server import MAX_BODY_BYTES

LIMIT = 10_000


@given(st.lists(st.tuples(st.sets(st.binary(max_size=1)), st.sampled_from(["delivered", "request lost", "reply lost", "restart"]))))
def test_copy_converges_whatever_is_lost(rounds) -> None:
    model = ConnectionList()
    copy = ConnectionList()
    final = {b"a", b"b"}
    for current, event in (*rounds, *[(final, "delivered")] * 2):
        copy = ConnectionList() if event == "restart" else copy
        update = model.next_update(current)
        is_applied = event != "request lost" and copy.apply(update, LIMIT)
        if event in ("delivered", "restart") and not (is_applied and model.apply(update, LIMIT)):
            model = ConnectionList()
    assert copy.connections == final


def test_long_list_is_sent_in_requests_that_the_api_accepts() -> None:
    update = ConnectionList().next_update({number.to_bytes(36) for number in range(3 * MAX_CHANGES)})
    assert update.is_full
    assert len(dumps(update)) < MAX_BODY_BYTES


def test_copy_stays_within_its_limit() -> None:
    copy = ConnectionList()
    for number in range(3):
        assert copy.apply(ConnectionUpdate(number, (b"a%d" % number, b"b%d" % number)), 3)
    assert len(copy.connections) == 3
