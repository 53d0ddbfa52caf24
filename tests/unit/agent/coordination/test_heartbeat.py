"""The stored form of a heartbeat, which agents of different versions exchange."""

import json
from dataclasses import MISSING, fields

import pytest

from agent.coordination.heartbeat import Heartbeat, decode_heartbeat, encode_heartbeat
from agent.decision.findings import Finding, Source, fault
from agent.decision.lease import Position
from agent.decision.operator.order import NO_EPOCH_STATE, Divergence, NodeEpochState
from agent.decision.preconditions import LoginAnswer, LoginFailure, PreconditionReport
from agent.decision.view import (
    Branch,
    EndpointView,
    Inventory,
    LogicalSlots,
    MemberView,
    PrimarySighting,
    RebuildProgress,
    ServiceState,
    Storage,
    VipView,
)
from agent.toolkit.instant import Instant

MEMBER = MemberView(
    *("pg1", Instant(0, 0), "life-1", ServiceState.STANDBY, Position(2, 7), (Branch(1, 3),), 0, "pg2", True, "74", "problem"),
    *("outdated", 3, (VipView("vip", present=False, conflicting_mac="mac", sentence="failed"),)),
    *((EndpointView("dns", 4),), (PrimarySighting("pg3", 5, 0.5),)),
    *(("settings",), 6, Position(2, 8), 7, 8, (fault(Source.SERVER, "warning", "warning"),)),
    *("refusal", ("replica",), True, True, True, True, "restore", "gap"),
    *(False, False, "error", "late", "cause", 0, Inventory(("slot",)), LogicalSlots(("slot",)), True, 9),
    *(NodeEpochState(1, 2, ("pg1",)), "order", Divergence("diverged"), 1.5, Storage(10, 11), RebuildProgress("copy"), "0.3.0"),
    PreconditionReport(
        (Finding("vip_link", "pg1", "failed", "critical", member="pg1"),),
        *(False, "id", "own", (LoginAnswer("other", (LoginFailure("monitor login", "rejected"),)),)),
    ),
    ("192.0.2.11",),
    is_stopping=True,
    is_copying=True,
    successor="pg2",
    downtime_s=2.5,
    leader_required=Position(2, 6),
    is_overloaded=True,
    outage_start_wall_s=3.5,
    run_id="run",
    is_cache=True,
    can_hold_replies=False,
    reads_complete_servers=True,
)
STORED = b"""
{"beat":1,"incarnation":"life-1","state":"standby","position":{"timeline":2,"lsn":7},"history":[{"timeline":1,"switch_lsn":3}],
"stopped_for_epoch":0,"upstream":"pg2","receiving":true,"system_identifier":"74","problem":"problem","paused_epoch":3,
"standing":["seal"],"routes":[{"name":"vip","present":false,"rival":"mac","sentence":"failed"}],"signposts":[{"name":"dns","epoch":4,
"here":null,"circuit":"closed","sentence":""}],"version":"0.3.0","witnessed":[{"node":"pg3","epoch":5,"age_s":0.5}],
"shared":["settings"],"promised_epoch":6,"leader_wrote_to":{"timeline":2,"lsn":8},"highest_epoch":7,"highest_sequence":8,
"refuses_writes":"refusal","strangers":["replica"],"streams_as":"quorate/pg1","is_reloaded":true,"is_append_only":true,
"replays_late":true,"pending_restore":"restore","archive_gap":"gap","host":"db1","last_error":"error","refusal_cause":"cause",
"replay_lag_bytes":0,"inventory":{"logical_slots":["slot"],"physical_slots":[],"access_rules":[],"pending_restart":[],
"settings_digest":"","settings":null,"redis":null,"lowered_settings":[],"has_old_binary":false,
"settings_warning":"","has_fallen_back":false,"edits_problem":"","rule_traits":[],"declared_settings":[],"usage":[],
"server_version":[],"data_format":0,"is_valkey":false,"min_replicas":0,"files":null,"disabled_commands":null},
"logical_slots":{"failover":["slot"],"awaited":[],"is_managed":false},
"is_shutting_down":true,"max_lag_bytes":9,"recollection":{"epoch":1,"timeline":2,"nodes":["pg1"],"wrote_to":null,"was_primary":false,
"leads":false,"went_back":false,"is_empty":false},"consent":"order","diverged":{"sentence":"diverged","fork":null,"extra_bytes":null,
"may_rewind":true},"last_write_wall_s":1.5,"storage":{"data_bytes":10,"free_bytes":11,"reserve_bytes":0},"rebuild":{"phase":"copy",
"done_bytes":0,"total_bytes":0},"outdated_data":"outdated","is_position_uncertain":true,
"preconditions":{"findings":[{"name":"vip_link","node":"pg1","state":"failed","severity":"critical","group":"","subject":"","sentence":"",
"consequence":"","remedy":"","since_wall_s":0.0,"member":"pg1","source":"precondition","is_pending":false}],
"has_vip_link":false,"tested_for":"id","login_request":"own","client":null,"tested_wall_s":null,"tested_epoch":null,
"login_answers":[{"request":"other","failures":[{"purpose":"monitor login","sentence":"rejected","is_rejected":true}]}]},
"addresses":["192.0.2.11"],"reads_recent_history":true,"is_stopping":true,"is_copying":true,"successor":"pg2","downtime_s":2.5,
"findings":[{"name":"warning","node":"","state":"failed",
"severity":"critical","group":"","subject":"","sentence":"warning","consequence":"","remedy":"","since_wall_s":0.0,"member":"",
"source":"server","is_pending":false}],"lease_expiry":"late","leader_required":{"timeline":2,"lsn":6},"reads_required":true,
"is_overloaded":true,"outage_start_wall_s":3.5,"run_id":"run","is_cache":true,"can_hold_replies":false,"reads_complete_servers":true}
"""
READ_BY_0_6_0 = {"streams_as": "quorate/pg1", "reads_recent_history": True, "reads_required": True}
"""Without `streams_as`, a primary of 0.6.0 would put the plain name pg1 into synchronous_standby_names."""


def test_every_field_is_stored_under_its_released_key() -> None:
    heartbeat = Heartbeat(1, MEMBER, ("seal",), "db1")
    defaults = [field.name for field in fields(MemberView) if getattr(MEMBER, field.name) == field.default]
    assert defaults == ["has_duplicate_name", "is_too_old"]
    assert json.loads(encode_heartbeat(heartbeat)) == json.loads(STORED)
    assert decode_heartbeat("pg1", STORED) == heartbeat


def test_omitted_fields_have_the_defaults_of_every_release() -> None:
    """A heartbeat omits them, so an agent with other defaults would misread it."""
    assert not any(field.default for field in fields(MemberView) if field.default not in (MISSING, NO_EPOCH_STATE))
    heartbeat = Heartbeat(0, MemberView("pg1", Instant(0, 0), "", ServiceState.STANDBY))
    stored = {"beat": 0, "incarnation": "", "state": "standby", **READ_BY_0_6_0}
    assert json.loads(encode_heartbeat(heartbeat)) == stored
    assert decode_heartbeat("pg1", json.dumps(stored | {"name": "pg2", "newer": 1}).encode()) == heartbeat


@pytest.mark.parametrize(
    "stored", [b"", b"null", b"[]", b'{"beat":1}', b'{"incarnation":"","state":"standby"}', STORED.replace(b'"warning"', b"1")]
)
def test_invalid_heartbeat_counts_as_absent(stored: bytes) -> None:
    assert decode_heartbeat("pg1", stored) is None
