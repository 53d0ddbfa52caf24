import pytest

from agent.decision.view import VipState, VipView


@pytest.mark.parametrize(
    ("present", "conflicting_mac", "state"),
    [(True, "", VipState.PRESENT), (False, "", VipState.ABSENT), (None, "", VipState.UNKNOWN), (True, "02:00", VipState.CONFLICT)],
)
def test_vip_state_follows_from_presence_and_conflict(present: bool | None, conflicting_mac: str, state: VipState) -> None:
    assert VipView("vip", present, conflicting_mac).state is state
