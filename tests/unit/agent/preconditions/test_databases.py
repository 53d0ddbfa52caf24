"""Which faults of a member's databases are critical, given what the other member has found. pg1 is the leader."""

from dataclasses import replace

import pytest

from agent.decision.findings import Finding
from agent.decision.preconditions import PreconditionReport
from agent.preconditions.definition import failed
from agent.preconditions.definitions.postgres_databases import COLLATIONS, USABLE, assess
from tests.unit.agent.reporting.samples import NOW, leading_view


def report(*versions, severity="warning"):
    findings = tuple(Finding(COLLATIONS, "", "failed", severity, subject=version) for version in versions)
    return PreconditionReport(findings, tested_wall_s=1.0)


CLEAN = report()
AT_WORK = replace(CLEAN, findings=(Finding(USABLE, "", "unknown", "critical"),))
WAS_CRITICAL = report("2.41", severity="critical")
CASES = {
    "only the standby": ("pg2", "2.41", CLEAN, CLEAN, "unfit"),
    "only the leader": ("pg1", "2.41", CLEAN, CLEAN, "critical"),
    "shared": ("pg2", "2.41", WAS_CRITICAL, report("2.41"), "warning"),
    "two new versions": ("pg2", "2.41", CLEAN, report("2.39"), "unfit"),
    "the recorded version is not the leader's": ("pg2", "", CLEAN, report("2.41"), "unfit"),
    "the leader is still looking": ("pg2", "2.41", CLEAN, AT_WORK, "warning"),
    "the leader's server has crashed": ("pg2", "2.41", WAS_CRITICAL, AT_WORK, "unfit"),
    "the leader has no results yet": ("pg2", "2.41", CLEAN, PreconditionReport(), "warning"),
    "the leader's agent runs no tests": ("pg2", "2.41", CLEAN, None, "warning"),
}


@pytest.mark.parametrize(("node", "version", "own", "other", "expected"), CASES.values(), ids=CASES)
def test_fault_is_critical_only_if_another_member_was_seen_without_it(node, version, own, other, expected) -> None:
    view = leading_view()
    members = {name: replace(member, preconditions=own if name == node else other) for name, member in view.members.items()}
    faults = [failed(version, "").named(COLLATIONS)] if version else []
    (found,) = assess(faults, replace(view, node=node, members=members), NOW, is_current=True)
    assert (found.severity, found.member) == {"unfit": (None, None), "critical": (None, ""), "warning": ("warning", "")}[expected]
