from dataclasses import replace

import pytest

from agent.decision.findings import Finding
from agent.jobs.drills.rehearsal import routes_result

PASSED = Finding("routing_access", "w1", "passed", "critical")
FAILED = replace(PASSED, state="failed")
UNTESTABLE = replace(PASSED, state="unknown")
PENDING = replace(UNTESTABLE, is_pending=True)


@pytest.mark.parametrize(
    ("results", "has_passed"),
    [
        ([PASSED], True),
        ([PASSED, UNTESTABLE], True),
        ([PASSED, PENDING, FAILED], False),
        ([PASSED, PENDING], None),
        ([UNTESTABLE], None),
        ([], None),
    ],
)
def test_routes_pass_only_on_a_test_that_has_passed(results, has_passed):
    assert routes_result("w1", results)[0] is has_passed
