import pytest

from agent.decision.engine_contract import RejoinStep
from agent.engines.service.rules import ServiceEngine
from tests.scenarios.building import context


@pytest.mark.parametrize("position", [[2, 3001], [4, 3000], "none"])
def test_stateless_member_never_diverges_and_always_follows(position: object) -> None:
    """With these positions, Postgres would rewind, reinitialise or wait."""
    ctx = context({"service": {"position": position, "upstream": "none"}})
    assert ctx.record is not None
    assert ctx.leader is not None
    assert ServiceEngine().rejoin(ctx.view.service, ctx.leader, ctx.record, "pg2") is RejoinStep.FOLLOW
    assert not ServiceEngine().divergence(ctx.view.members["pg2"], ctx.record)
