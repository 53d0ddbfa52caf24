import json

import pytest

from agent.reporting.status import from_json, to_json
from tests.unit.agent.reporting.samples import document


@pytest.mark.parametrize(
    ("fields", "is_reachable"),
    [
        ({"problem": "agent is unreachable"}, False),
        ({"problem": "agent has never been seen"}, False),
        ({"problem": "not streaming from pg1"}, True),
        ({"problem": "any other wording", "is_reachable": False}, False),
    ],
)
def test_reachability_is_inferred_from_the_problem_text_only_if_the_field_is_missing(fields, is_reachable):
    status = json.loads(to_json(document()))
    member = status["groups"][0]["members"][0]
    del member["is_reachable"]
    member.update(fields)
    assert from_json(json.dumps(status)).groups[0].members[0].is_reachable is is_reachable
