from typing import Any

import pytest

from agent.decision.sites import is_other_site_on_standby
from tests.scenarios.building import scene


@pytest.mark.parametrize(
    ("member", "expected"),
    [({"knows_epoch": 6}, True), ({"knows_epoch": 7}, True), ({"knows_epoch": 8}, False)],
    ids=["earlier epoch", "same epoch", "later epoch"],
)
def test_other_site_is_on_standby_only_if_its_members_know_no_later_epoch(member: dict[str, Any], expected: bool) -> None:
    view = scene({"node": "pg1", "group": {"sites": {"active": "east"}}, "standby_site": {"members": {"pg3": member}}}).view
    assert is_other_site_on_standby(view) is expected
