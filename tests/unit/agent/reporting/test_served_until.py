import pytest

from agent.decision.view import Replica, ServiceState, ServiceView
from agent.reporting.served_until import ServedUntil, acknowledged_lsn


@pytest.mark.parametrize(
    ("polls", "expected_s"),
    [
        pytest.param("BBcccc..", 5.5, id="clients still commit"),
        pytest.param("BB.c.c..", 5.5, id="few clients still commit"),
        pytest.param("BB....cc", 1.5, id="commits after a gap"),
        pytest.param("Brrrrrc.", 6.5, id="a gap before the partition"),
        pytest.param("rrr...c.", None, id="an idle primary"),
    ],
)
def test_commits_count_until_the_first_gap_without_a_renewal(polls, expected_s):
    """Each letter is a second with a renewal (r), a commit (c), both (B) or neither."""
    state = ServedUntil(1, 0, 0, 0.0)
    for wall_s, letter in enumerate(polls, 1):
        state = state.after_poll(state.sequence + (letter in "rB"), state.lsn + (letter in "cB"), wall_s, 1.0)
    assert state.wall_s == expected_s


@pytest.mark.parametrize(
    ("sync_names", "awaits_any", "lsn"), [((), False, 90), (("pg2",), False, 50), (("pg4",), False, 0), ((), True, 70)]
)
def test_commit_that_did_not_wait_for_the_synchronous_standby_does_not_count(sync_names, awaits_any, lsn):
    replicas = tuple(Replica(name, streaming=True, flushed_lsn=at, is_sync=name in sync_names) for name, at in (("pg2", 50), ("pg3", 70)))
    service = ServiceView(ServiceState.PRIMARY, committed_lsn=90, sync_names=sync_names, replicas=replicas)
    assert acknowledged_lsn(service, awaits_any_replica=awaits_any) == lsn
