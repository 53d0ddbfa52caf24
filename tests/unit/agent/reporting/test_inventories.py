from dataclasses import replace

import pytest

from agent.decision.settings import for_heartbeat, with_settings
from agent.decision.view import Inventory
from agent.reporting.group_status import build_group_status
from tests.unit.agent.preconditions.running import comparisons
from tests.unit.agent.reporting.samples import NOW, leading_view

SMALL = with_settings(Inventory(), {"work_mem": "1MB"})
LARGE = with_settings(Inventory(pending_restart=("shared_buffers",)), {"work_mem": "9MB"})


@pytest.mark.parametrize(("other", "is_listed"), [(SMALL, False), (Inventory(), False), (None, False), (LARGE, True)])
def test_heartbeat_includes_server_settings_only_while_another_member_has_different_ones(other: Inventory | None, is_listed: bool) -> None:
    published = for_heartbeat(SMALL, [replace(leading_view().members["pg2"], inventory=other)])
    assert published == (SMALL if is_listed else replace(SMALL, settings=None))


@pytest.mark.parametrize(("age_s", "expected"), [(0, (("shared_buffers",), ("work_mem",), 2)), (60, ((), (), 0))])
def test_status_reports_the_settings_of_reachable_members(age_s: float, expected: object) -> None:
    view = leading_view()
    members = {
        "pg1": replace(view.members["pg1"], inventory=SMALL),
        "pg2": replace(view.members["pg2"], inventory=LARGE, heartbeat_at=NOW.after(-age_s)),
    }
    status = build_group_status(replace(view, members=members), "leading", "", "", (), NOW)
    assert (status.members[1].pending_restart, status.differing_settings, len(comparisons("postgres", members))) == expected
    assert status.members[1].healthy is (age_s == 0)
