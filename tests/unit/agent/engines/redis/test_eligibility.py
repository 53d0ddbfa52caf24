"""Tests eligibility without a server. tests/integration/test_redis_loss.py uses real ones."""

from __future__ import annotations

from dataclasses import replace

import pytest

from agent.engines.redis.eligibility import MAX_UNFINISHED_SYNCS, STABLE_LINK_S, AclProbe, FullSyncTracker
from agent.toolkit.instant import Instant
from checks.network import Failure, ProbeFailed, Reason
from checks.redis.client import Refused
from checks.redis.facts import LinkFacts

NOW = Instant(0, 0)
DOWN = LinkFacts("192.0.2.1", 6379, is_up=False, down_s=None, is_syncing=False, silent_s=None, unapplied_bytes=0)
COPYING = replace(DOWN, is_syncing=True)
UP = replace(DOWN, is_up=True)


def after(*links: LinkFacts | None) -> str:
    """Return the problem that is reported after observing these links, one per second."""
    copies = FullSyncTracker()
    said = ""
    for at_s, link in enumerate(links):
        said = copies.observe(link, NOW.after(at_s))
    return said


def test_one_copy_after_another_is_in_vain() -> None:
    assert "started 3 times" in after(*(COPYING, DOWN) * MAX_UNFINISHED_SYNCS)
    assert "started 3 times" in after(*(COPYING, UP) * MAX_UNFINISHED_SYNCS), "the link is up for a moment in between"
    assert "started 3 times" in after(*(COPYING, None) * (MAX_UNFINISHED_SYNCS - 1), COPYING), "REPLICAOF was sent again in between"


@pytest.mark.parametrize(
    "links",
    [
        (COPYING,) * 60,
        (COPYING, DOWN) * (MAX_UNFINISHED_SYNCS - 1),
        (*(COPYING, DOWN) * MAX_UNFINISHED_SYNCS, *(UP,) * (int(STABLE_LINK_S) + 1)),
        (*(COPYING, DOWN) * MAX_UNFINISHED_SYNCS, replace(COPYING, host="192.0.2.2")),
    ],
    ids=["one long sync", "few syncs", "link became stable", "new leader"],
)
def test_no_copy_is_called_vain_too_early_or_for_too_long(links: tuple[LinkFacts, ...]) -> None:
    assert after(*links) == ""


async def test_a_server_is_asked_once_in_its_life_while_it_refuses_nothing() -> None:
    asked: list[tuple[object, ...]] = []
    answers: dict[str, str | ProbeFailed] = {}

    async def ask(_: float, *command: str) -> str:
        asked.append(command)
        answer = answers.get(command[3], "OK")
        if isinstance(answer, ProbeFailed):
            raise answer
        return answer

    rights = AclProbe(ask, "quorate-admin")
    answers["SHUTDOWN"] = "User quorate-admin has no permissions to run the 'shutdown' command"
    assert "user quorate-admin (`admin`) may not run SHUTDOWN" in await rights.denied_command((1, 1), 1.0)
    answers["SHUTDOWN"] = ProbeFailed(Reason.TIMEOUT, "it is late")
    assert await rights.denied_command((1, 1), 1.0) == ""
    answers["SHUTDOWN"] = Refused(Failure(Reason.LOGIN, "no"), "NOPERM", "no permissions to run the 'acl|dryrun' command")
    for life, more in (((1, 1), True), ((1, 1), False), ((2, 2), True)):
        before = len(asked)
        assert await rights.denied_command(life, 1.0) == "", "nothing is reported if ACL DRYRUN itself is denied"
        assert (len(asked) > before) is more
