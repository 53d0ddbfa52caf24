import json

import pytest

from checks.http_body import BodyOptions, body_findings

BODY = json.dumps(
    {"parts": [{"status": "UP", "wanted": "UP", "ok": True, "note": '== "x"'}, {"status": "DOWN", "wanted": "UP", "ok": False}]}
)


@pytest.mark.parametrize(
    ("condition", "cause"),
    [
        ('status == "DOWN"', "configuration_error"),
        ("status==DOWN", "configuration_error"),
        ("ok == false", "configuration_error"),
        ("status == 'DOWN'", "unexpected_content"),
        ("ok == `false`", "unexpected_content"),
        ('status != "wanted"', "unexpected_content"),
        ("note == '== \"x\"'", "unexpected_content"),
        ('status == `"GONE"`', None),
        ("error != null", None),
    ],
)
def test_comparison_with_a_field_that_was_meant_as_a_value_is_not_healthy(condition: str, cause: str | None) -> None:
    options = BodyOptions(expect_json={f"length(parts[?{condition}])": 0})
    assert [finding.cause for finding in body_findings(options, BODY.encode(), {})] == ([cause] if cause else [])
