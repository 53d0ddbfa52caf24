import json
from dataclasses import replace

import pytest

from agent.decision.view import Intent, IntentKind, VoteView
from agent.reporting.group_status import build_group_status
from agent.reporting.status import StatusUnreadable, from_json, to_json
from tests.unit.agent.reporting.samples import NOW, document, leading_view


def test_status_survives_a_json_round_trip() -> None:
    view = replace(
        leading_view(),
        intents=(Intent("i1", 9, IntentKind.SWITCHOVER, "pg2", 3, "anna@desk", "kernel", NOW.after(-2)),),
        votes={"edge1": VoteView("edge1", 5, 3, down=True, evidence="refused")},
    )
    status = replace(document(), groups=(build_group_status(view, "leading", "s", "renew", ("nobody is there",), NOW),))
    assert from_json(to_json(status)) == status
    assert json.loads(to_json(status))["groups"][0]["members"][0]["position_text"] == "2/0/3000148"


def test_unknown_json_fields_are_ignored_and_invalid_json_is_rejected() -> None:
    raw = json.loads(to_json(document()))
    assert from_json(json.dumps({**raw, "weather": "fine"})) == document()
    with pytest.raises(StatusUnreadable, match=r"at node.*Field required"):
        from_json(json.dumps({k: v for k, v in raw.items() if k != "node"}))
    with pytest.raises(StatusUnreadable, match="cannot read"):
        from_json("<html>")
