from __future__ import annotations

from agent.coordination.coordinator import Snapshot
from agent.coordination.remediation_runs import IndexedRun, StoredPastRun, StoredRun, parse_runs, run_key, run_to_open, write_operation
from agent.decision.transaction import Entry
from agent.policies.remediation import Verdict

RUN = StoredRun("r1", "ShopDown", 10.0, 1, "edge1", past=(StoredPastRun("r0", 1.0, helped=True),))
FRESH = StoredRun("r2", "ShopDown", 90.0)
WHERE = ("shop-hangs", "edge1")


def test_a_run_comes_back_as_it_was_written_and_nonsense_is_none() -> None:
    write = write_operation(*WHERE, RUN, 7)
    assert (write.key, write.index) == (run_key(*WHERE), 7)
    assert write.value is not None
    snapshot = Snapshot(9, {write.key: Entry(write.value, 8), run_key("other", "pg1"): Entry(b"{", 9)})
    assert parse_runs(snapshot) == {WHERE: IndexedRun(RUN, 8)}


def test_an_open_run_stays_and_a_finished_one_gives_its_past_to_the_next() -> None:
    assert run_to_open({}, WHERE, FRESH) == (FRESH, 0)
    assert run_to_open({WHERE: IndexedRun(RUN, 8)}, WHERE, FRESH) is None
    ended = StoredRun("r1", "ShopDown", 10.0, 1, end=Verdict.HELPED, past=RUN.past)
    assert run_to_open({WHERE: IndexedRun(ended, 8)}, WHERE, FRESH) == (StoredRun("r2", "ShopDown", 90.0, past=RUN.past), 8)
