from dataclasses import replace

import pytest

from agent.reporting.status import StatusDocument
from agent.reporting.summary import significant_fields
from tests.unit.agent.reporting.samples import check_status, document, gate_closed

DOCUMENT = document()
GROUP = DOCUMENT.groups[0]


def with_member(**changes: object) -> StatusDocument:
    first, *rest = GROUP.members
    return replace(DOCUMENT, groups=(replace(GROUP, members=(replace(first, **changes), *rest)),))  # type: ignore[arg-type]


@pytest.mark.parametrize(
    "other",
    [
        replace(DOCUMENT, wall_s=DOCUMENT.wall_s + 9),
        with_member(heartbeat_age_s=3.0, position_text="2/0/4000000"),
        replace(DOCUMENT, checks=tuple(replace(check, sentence="12 of 100 connections") for check in DOCUMENT.checks)),
    ],
)
def test_summary_ignores_constantly_changing_values(other: StatusDocument) -> None:
    assert significant_fields(other) == significant_fields(DOCUMENT)


@pytest.mark.parametrize(
    "other",
    [
        with_member(healthy=False, problem="it is down"),
        replace(DOCUMENT, groups=(replace(GROUP, paused=True),)),
        replace(DOCUMENT, groups=(replace(GROUP, epoch=99),)),
        replace(DOCUMENT, checks=(check_status(status="unhealthy"),)),
        replace(DOCUMENT, gates=(replace(gate_closed(), state="open"),)),
        replace(DOCUMENT, coordination=replace(DOCUMENT.coordination, up=False)),
    ],
)
def test_summary_changes_with_anything_an_operator_must_see(other: StatusDocument) -> None:
    assert significant_fields(other) != significant_fields(DOCUMENT)
