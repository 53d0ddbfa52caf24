"""Tests the keys that identify states during the exploration of interleavings."""

from agent.coordination.coordinator import Snapshot
from agent.decision.transaction import Entry
from agent.toolkit.instant import Instant
from tests.simulator.stepped.state_keys import LONG_AGO_NS, KeyBuilder


def test_key_of_an_instant_is_its_age_up_to_a_limit() -> None:
    assert KeyBuilder(Instant(50, 50)).key_of(Instant(20, 20)) == KeyBuilder(Instant(90, 90)).key_of(Instant(60, 60)) == -30
    assert KeyBuilder(Instant(2 * LONG_AGO_NS, 0)).key_of(Instant(0, 0)) == -LONG_AGO_NS


def test_snapshots_with_the_same_index_but_different_entries_have_different_keys() -> None:
    builder = KeyBuilder(Instant(0, 0))
    assert builder.key_of(Snapshot(7, {"g/lease": Entry(b"", 6, "a")})) != builder.key_of(Snapshot(7, {"g/lease": Entry(b"", 7)}))
