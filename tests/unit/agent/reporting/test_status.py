from __future__ import annotations

import json
from dataclasses import replace

import pytest

from agent.decision.view import Intent, IntentKind, VoteView
from agent.reporting.group_status import build_group_status
from agent.reporting.status import StatusUnreadable, from_json, to_json
from tests.unit.agent.reporting.samples import NOW, document, leading_view


def test_json_there_and_back() -> None:
    view = replace(
        leading_view(),
        intents=(Intent("i1", 9, IntentKind.SWITCHOVER, "pg2", 3, "anna@desk", "kernel", NOW.after(-2)),),
        votes={"edge1": VoteView("edge1", 5, 3, down=True, evidence="refused")},
    )
    whole = replace(document(), groups=(build_group_status(view, "leading", "s", "renew", ("nobody is there",), NOW),))
    assert from_json(to_json(whole)) == whole
    assert json.loads(to_json(whole))["groups"][0]["members"][0]["position_text"] == "2/0/3000148"


def test_json_of_a_newer_version_is_read_and_of_something_else_is_not() -> None:
    raw = json.loads(to_json(document()))
    assert from_json(json.dumps({**raw, "weather": "fine"})) == document()
    with pytest.raises(StatusUnreadable, match=r"at node.*Field required"):
        from_json(json.dumps({k: v for k, v in raw.items() if k != "node"}))
    with pytest.raises(StatusUnreadable, match="cannot read"):
        from_json("<html>")
