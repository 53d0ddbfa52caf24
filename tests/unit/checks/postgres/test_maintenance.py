from dataclasses import replace

import pytest

from actions.postgres.instance import slot_name
from checks.postgres.maintenance import MAX_RETAINED_BYTES, Holder, IdleSlot, MaintenanceFacts, maintenance_findings

HEALTHY_MAINTENANCE = MaintenanceFacts(
    archive_fails=False,
    archive_waits_s=0,
    idle_slots=(IdleSlot("starting", 1 << 20, "reserved"),),
    oldest_transaction=200_000_000,
    connections=3,
    places=97,
    oldest_multixact=400_000_000,
    oldest_holder=Holder("slot", "dr", 199_999_999),
    freeze_max_age=200_000_000,
)


def test_healthy_server_has_no_maintenance_findings() -> None:
    assert list(maintenance_findings(HEALTHY_MAINTENANCE)) == []


def test_the_slot_of_a_member_is_never_to_be_dropped() -> None:
    slots = (IdleSlot(slot_name("db1"), MAX_RETAINED_BYTES, "extended"), IdleSlot(slot_name("db2"), 0, "lost"))
    (finding,) = maintenance_findings(replace(HEALTHY_MAINTENANCE, idle_slots=slots, oldest_holder=Holder("slot", slots[0].name, 1 << 30)))
    assert "bring it back" in finding.sentence


@pytest.mark.parametrize(
    ("facts", "expected"),
    [
        (replace(HEALTHY_MAINTENANCE, archive_fails=True, archive_waits_s=99), "archive_command is failing"),
        (replace(HEALTHY_MAINTENANCE, archive_waits_s=99), "archived for 99 s"),
        (replace(HEALTHY_MAINTENANCE, idle_slots=(IdleSlot("dr", MAX_RETAINED_BYTES, "extended"),)), "slot dr retains 128.0 MiB"),
        (replace(HEALTHY_MAINTENANCE, idle_slots=(IdleSlot("dr", 0, "lost"),)), "slot dr has lost WAL"),
        (replace(HEALTHY_MAINTENANCE, oldest_transaction=2_100_000_000), "46 million transaction IDs"),
        (replace(HEALTHY_MAINTENANCE, oldest_multixact=2_100_000_000), "46 million multixact IDs"),
        (replace(HEALTHY_MAINTENANCE, oldest_holder=Holder("slot", "dr", 200_000_001)), "slot dr"),
        (replace(HEALTHY_MAINTENANCE, connections=90), "90 of 97 non-reserved connections"),
    ],
)
def test_each_impending_problem_causes_one_warning(facts: MaintenanceFacts, expected: str) -> None:
    (warning,) = (finding.sentence for finding in maintenance_findings(facts))
    assert expected in warning
