from __future__ import annotations

from dataclasses import replace

import pytest

from agent.reporting.status import StatusDocument
from agent.reporting.summary import significant_fields
from tests.unit.agent.reporting.samples import check_status, document, gate_closed

ONE = document()
GROUP = ONE.groups[0]


def with_member(**changes: object) -> StatusDocument:
    first, *rest = GROUP.members
    return replace(ONE, groups=(replace(GROUP, members=(replace(first, **changes), *rest)),))  # type: ignore[arg-type]


@pytest.mark.parametrize(
    "other",
    [
        replace(ONE, wall_s=ONE.wall_s + 9),
        with_member(heartbeat_age_s=3.0, position_text="2/0/4000000"),
        replace(ONE, checks=tuple(replace(check, sentence="12 of 100 connections") for check in ONE.checks)),
    ],
)
def test_what_moves_all_the_time_is_left_out(other: StatusDocument) -> None:
    assert significant_fields(other) == significant_fields(ONE)


@pytest.mark.parametrize(
    "other",
    [
        with_member(healthy=False, problem="it is down"),
        replace(ONE, groups=(replace(GROUP, paused=True),)),
        replace(ONE, groups=(replace(GROUP, epoch=99),)),
        replace(ONE, checks=(check_status(status="unhealthy"),)),
        replace(ONE, gates=(replace(gate_closed(), state="open"),)),
        replace(ONE, coordination=replace(ONE.coordination, up=False)),
    ],
)
def test_what_somebody_has_to_see_is_in_it(other: StatusDocument) -> None:
    assert significant_fields(other) != significant_fields(ONE)
