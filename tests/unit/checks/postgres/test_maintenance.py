from dataclasses import replace

import pytest

from checks.postgres.maintenance import MAX_RETAINED_BYTES, IdleSlot, MaintenanceFacts, maintenance_warnings

WELL = MaintenanceFacts(
    archive_fails=False,
    archive_waits_s=0,
    idle_slots=(IdleSlot("starting", 1 << 20, "reserved"),),
    oldest_transaction=200_000_000,
    connections=3,
    places=97,
)


def test_nothing_is_wrong_with_a_server_that_is_well() -> None:
    assert list(maintenance_warnings(WELL)) == []


@pytest.mark.parametrize(
    ("facts", "words"),
    [
        (replace(WELL, archive_fails=True, archive_waits_s=99), "archive_command is failing"),
        (replace(WELL, archive_waits_s=99), "archived for 99 s"),
        (replace(WELL, idle_slots=(IdleSlot("dr", MAX_RETAINED_BYTES, "extended"),)), "slot dr retains 128.0 MiB"),
        (replace(WELL, idle_slots=(IdleSlot("dr", 0, "lost"),)), "slot dr has lost WAL"),
        (replace(WELL, oldest_transaction=2_100_000_000), "46 million transaction IDs"),
        (replace(WELL, connections=90), "90 of 97 non-reserved connections"),
    ],
)
def test_what_may_stop_it_tomorrow_is_told_with_what_to_do(facts: MaintenanceFacts, words: str) -> None:
    (said,) = maintenance_warnings(facts)
    assert words in said
