"""Tests the keys that identify states during the exploration of interleavings."""

from __future__ import annotations

from agent.coordination.coordinator import Snapshot
from agent.decision.transaction import Entry
from agent.simulation.stepped.naming import LONG_AGO_NS, KeyBuilder
from agent.toolkit.instant import Instant


def test_a_moment_is_named_by_how_long_ago_it_was() -> None:
    assert KeyBuilder(Instant(50, 50)).key_of(Instant(20, 20)) == KeyBuilder(Instant(90, 90)).key_of(Instant(60, 60)) == -30
    assert KeyBuilder(Instant(2 * LONG_AGO_NS, 0)).key_of(Instant(0, 0)) == -LONG_AGO_NS


def test_two_snapshots_of_one_index_are_told_apart() -> None:
    name = KeyBuilder(Instant(0, 0))
    assert name.key_of(Snapshot(7, {"g/lease": Entry(b"", 6, "a")})) != name.key_of(Snapshot(7, {"g/lease": Entry(b"", 7)}))
