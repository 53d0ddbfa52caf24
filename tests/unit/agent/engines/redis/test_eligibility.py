"""Tests eligibility without a server. tests/integration/redis/test_data_loss.py uses real ones."""

from dataclasses import replace

import pytest

from agent.engines.redis.eligibility import MAX_UNFINISHED_SYNCS, STABLE_LINK_S, AclProbe, FullSyncTracker
from agent.toolkit.instant import Instant
from checks.network import Failure, ProbeFailed, Reason
from checks.redis.client import Refused
from checks.redis.facts import LinkFacts

NOW = Instant(0, 0)
DOWN = LinkFacts("192.0.2.1", 6379, is_up=False, down_s=None, is_syncing=False, silent_s=None, unapplied_bytes=0)
SYNCING = replace(DOWN, is_syncing=True)
UP = replace(DOWN, is_up=True)


def problem_after(*links: LinkFacts | None) -> str:
    """Return the problem reported after observing this sequence of replication link states, one per second."""
    tracker = FullSyncTracker()
    problem = ""
    for at_s, link in enumerate(links):
        problem = tracker.observe(link, NOW.after(at_s))
    return problem


def test_repeated_unfinished_full_syncs_are_reported() -> None:
    assert "started 3 times" in problem_after(*(SYNCING, DOWN) * MAX_UNFINISHED_SYNCS)
    assert "started 3 times" in problem_after(*(SYNCING, UP) * MAX_UNFINISHED_SYNCS), "the link is up for a moment in between"
    assert "started 3 times" in problem_after(*(SYNCING, None) * (MAX_UNFINISHED_SYNCS - 1), SYNCING), "REPLICAOF was sent again in between"


@pytest.mark.parametrize(
    "links",
    [
        (SYNCING,) * 60,
        (SYNCING, DOWN) * (MAX_UNFINISHED_SYNCS - 1),
        (*(SYNCING, DOWN) * MAX_UNFINISHED_SYNCS, *(UP,) * (int(STABLE_LINK_S) + 1)),
        (*(SYNCING, DOWN) * MAX_UNFINISHED_SYNCS, replace(SYNCING, host="192.0.2.2")),
    ],
    ids=["one long sync", "few syncs", "link became stable", "new leader"],
)
def test_full_syncs_are_not_reported_too_early_or_after_recovery(links: tuple[LinkFacts, ...]) -> None:
    assert problem_after(*links) == ""


async def test_acl_is_checked_once_per_server_process_while_nothing_is_denied() -> None:
    commands: list[tuple[object, ...]] = []
    replies: dict[str, str | ProbeFailed] = {}

    async def execute(_: float, *command: str) -> str:
        commands.append(command)
        reply = replies.get(command[3], "OK")
        if isinstance(reply, ProbeFailed):
            raise reply
        return reply

    acl_probe = AclProbe(execute, "quorate-admin")
    replies["SHUTDOWN"] = "User quorate-admin has no permissions to run the 'shutdown' command"
    assert "user quorate-admin (`admin`) may not run SHUTDOWN" in await acl_probe.denied_command((1, 1), 1.0)
    replies["SHUTDOWN"] = ProbeFailed(Reason.TIMEOUT, "it is late")
    assert await acl_probe.denied_command((1, 1), 1.0) == ""
    replies["SHUTDOWN"] = Refused(Failure(Reason.LOGIN, "no"), "NOPERM", "no permissions to run the 'acl|dryrun' command")
    for process_id, expects_query in (((1, 1), True), ((1, 1), False), ((2, 2), True)):
        before = len(commands)
        assert await acl_probe.denied_command(process_id, 1.0) == "", "nothing is reported if ACL DRYRUN itself is denied"
        assert (len(commands) > before) is expects_query
