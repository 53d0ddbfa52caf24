"""Tests of the acknowledged position: what a renewal records, and which members it keeps from being promoted."""

import json

import pytest

from agent.decision import records
from agent.decision.lease import Acknowledged, decode_record, encode_record
from agent.decision.replication import acknowledged
from tests.scenarios.building import context
from tests.scenarios.values import merge

WAL_PAGE_BYTES = 8192
LEADER = {"node": "pg1", "lease": {"acknowledged": ["pg1", 3, 4000]}}
SYNC = {"group": {"durability": "sync"}}
RESTARTED = {"node": "pg1", "lease": {"acknowledged": ["pg1", 3, 5000]}, "service": {"state": "standby", "stopped_for_epoch": 7}}
FORKED = {"position": [4, 6000], "history": [[1, 1000], [2, 3000], [3, 3500]]}


def standby_flushed_to(lsn):
    return {**SYNC, "service": {"replicas": [{"name": "pg2", "flushed": lsn, "sync": True}, {"name": "pg3"}]}}


def members_at(lsn):
    return {"members": {name: {"position": [3, lsn]} for name in ("pg2", "pg3")}}


@pytest.mark.parametrize(
    ("given", "timeline", "lsn"),
    [
        pytest.param({}, 3, 5000, id="async: the primary's flush position"),
        pytest.param(standby_flushed_to(4500), 3, 4500, id="sync: the standby's flush position"),
        pytest.param(standby_flushed_to(3200), 3, 4000, id="a restored standby does not lower it"),
        pytest.param({**SYNC, "service": {"replicas": []}}, 3, 4000, id="an absent standby does not lower it"),
        pytest.param({"service": {"position": [3, WAL_PAGE_BYTES]}}, 3, 4000, id="a page may end inside a record"),
        pytest.param({"service": {"state": "standby", "position": [3, 3100]}}, 3, 4000, id="only a primary moves it"),
        pytest.param({**SYNC, "service": {**FORKED, "replicas": []}}, 4, 3500, id="a point-in-time restore moves it to the fork"),
        pytest.param({"service": {"position": [3, 3100]}}, 3, 3100, id="older data started as the primary"),
    ],
)
def test_renewal_records_the_acknowledged_position(given, timeline, lsn):
    assert records.renewed_record(context(merge(LEADER, given))).acknowledged == Acknowledged("pg1", timeline, lsn)


def test_redis_records_no_acknowledged_position():
    assert records.renewed_record(context({"node": "pg1", "group": {"engine": "redis"}})).acknowledged is None


@pytest.mark.parametrize(
    ("given", "verdict"),
    [
        pytest.param([SYNC], "promote", id="it has everything"),
        pytest.param([SYNC, {"service": {"position": [3, 4999]}}, members_at(4000)], "refuse", id="behind the record"),
        pytest.param([SYNC, {"service": {"position": [3, 4000], "stopped_for_epoch": None}}], "wait", id="it may still be replaying"),
        pytest.param([SYNC, members_at(5100)], "refuse", id="behind a standby"),
        pytest.param([SYNC, members_at(WAL_PAGE_BYTES)], "promote", id="the standby has half a record"),
        pytest.param([SYNC, members_at(5100), {"lease": {"acknowledged": ["pg3", 3, 5000]}}], "promote", id="another node was the primary"),
        pytest.param([SYNC, {"service": {"position": [2, 9000], "history": [[1, 1000]]}}], "refuse", id="an abandoned timeline"),
        pytest.param([SYNC, {"service": {"system_identifier": "1"}}], "refuse", id="another cluster"),
        pytest.param([{"service": {"position": [3, 4500]}}, members_at(4500)], "promote", id="async: within max_lag"),
        pytest.param([{"service": {"position": [3, 4500]}}, members_at(4600)], "refuse", id="async: a candidate has more"),
        pytest.param([{"service": {"position": [3, 3500]}}, members_at(3500)], "refuse", id="async: beyond max_lag"),
    ],
)
def test_restarted_leader_is_promoted_only_without_data_loss(given, verdict):
    scene = RESTARTED
    for part in given:
        scene = merge(scene, part)
    loss = context(scene).data_loss
    assert ("promote" if loss is None else "wait" if loss.is_inconclusive else "refuse") == verdict


def test_lost_bytes_are_measured_from_the_fork():
    primary = context({"node": "pg1", "service": FORKED}).view.service
    assert [acknowledged.lost_bytes(Acknowledged("pg2", 3, lsn), primary) for lsn in (3400, 3500, 4177)] == [0, 0, 677]


def test_older_lease_record_without_an_acknowledged_position_is_still_readable():
    record = context(LEADER).record
    assert decode_record(encode_record(record)) == record
    older = json.loads(encode_record(record))
    assert (older.pop("acknowledged"), older["protocol"]) == (["pg1", 3, 4000], 2)
    assert decode_record(json.dumps(older).encode()).acknowledged is None


@pytest.mark.parametrize(
    ("given", "reported", "lsn"),
    [
        pytest.param({}, [3, 9000], 9000, id="async"),
        pytest.param({}, [3, 3000], 4000, id="an older request"),
        pytest.param({}, [2, 9000], 4000, id="another timeline"),
        pytest.param({}, [3, WAL_PAGE_BYTES], 4000, id="a page may end inside a record"),
        pytest.param(SYNC, [3, 9000], 4000, id="sync: the standby may lack it"),
    ],
)
def test_epoch_ends_with_the_position_of_its_last_failsafe_request(given, reported, lsn):
    ctx = context(merge(merge(LEADER, given), {"members": {"pg2": {"leader_wrote_to": reported}}}))
    assert records.takeover_record(ctx, "").acknowledged == records.released_record(ctx, "").acknowledged == Acknowledged("pg1", 3, lsn)
