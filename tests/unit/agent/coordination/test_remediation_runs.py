from agent.coordination.coordinator import Snapshot
from agent.coordination.remediation_runs import (
    IndexedRun,
    StoredFix,
    StoredPastRun,
    StoredRun,
    parse_runs,
    run_key,
    run_to_open,
    write_operation,
)
from agent.decision.transaction import Entry
from agent.policies.remediation import Verdict

RUN = StoredRun("r1", "ShopDown", 10.0, 1, "edge1", past=(StoredPastRun("r0", 1.0, helped=True),))
NEW_RUN = StoredRun("r2", "ShopDown", 90.0)
RULE_AND_NODE = ("shop-hangs", "edge1")


def test_run_round_trips_and_unreadable_values_are_skipped() -> None:
    write = write_operation(*RULE_AND_NODE, RUN, 7)
    assert (write.key, write.index) == (run_key(*RULE_AND_NODE), 7)
    assert write.value is not None
    snapshot = Snapshot(9, {write.key: Entry(write.value, 8), run_key("other", "pg1"): Entry(b"{", 9)})
    assert parse_runs(snapshot) == {RULE_AND_NODE: IndexedRun(RUN, 8)}


def test_open_run_is_kept_and_a_finished_run_passes_its_history_to_the_next() -> None:
    assert run_to_open({}, RULE_AND_NODE, NEW_RUN) == (NEW_RUN, 0)
    assert run_to_open({RULE_AND_NODE: IndexedRun(RUN, 8)}, RULE_AND_NODE, NEW_RUN) is None
    ended = StoredRun("r1", "ShopDown", 10.0, 1, end=Verdict.HELPED, past=RUN.past)
    assert run_to_open({RULE_AND_NODE: IndexedRun(ended, 8)}, RULE_AND_NODE, NEW_RUN) == (
        StoredRun("r2", "ShopDown", 90.0, past=RUN.past, replaces=StoredFix("r1", "ShopDown", 10.0, 1, "", "")),
        8,
    )
