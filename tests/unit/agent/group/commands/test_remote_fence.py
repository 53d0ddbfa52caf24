"""Tests of the remote fence command: which node it fences, and how it reports a failure."""

from __future__ import annotations

from dataclasses import dataclass, field

import pytest

from actions.base import ActionError
from agent.decision.command import FenceRemotely
from agent.decision.lease import encode_record, lease_key
from agent.decision.transaction import Operation, Verb
from agent.group.commands.remote_fence import fence_remotely
from agent.toolkit.errors import CoordinationRefused
from tests.unit.agent.stage import SPEC, Stage, first_record

ORDER = FenceRemotely(7, "pg2", 6)


@dataclass
class Means:
    """Records the nodes that it fences, or raises `error` if that is set."""

    ended: list[tuple[str, int]] = field(default_factory=list)
    error: ActionError | None = None

    async def fence(self, node: str, epoch: int) -> str:
        if self.error is not None:
            raise self.error
        self.ended.append((node, epoch))
        return "killed"


async def test_it_ends_the_named_one(stage: Stage) -> None:
    means = Means()
    stage.tools.remote_fence = means
    assert await fence_remotely(stage.tools, ORDER) == "remotely fenced pg2, the leader of epoch 6: killed"
    assert means.ended == [("pg2", 6)]


async def test_its_failure_is_told(stage: Stage) -> None:
    stage.tools.remote_fence = Means(error=ActionError("no answer"))
    with pytest.raises(ActionError, match="no answer"):
        await fence_remotely(stage.tools, ORDER)


async def test_without_means_it_says_so(stage: Stage) -> None:
    with pytest.raises(ActionError, match="no remote fence is configured"):
        await fence_remotely(stage.tools, ORDER)


async def test_never_one_that_leads_again(stage: Stage) -> None:
    means = Means()
    stage.tools.remote_fence = means
    record = first_record(epoch=8, holder="pg2")
    await stage.wires.transact((Operation(Verb.SET, lease_key(SPEC.name), value=encode_record(record)),), 5.0)
    await stage.read()
    with pytest.raises(CoordinationRefused, match="leader again in epoch 8"):
        await fence_remotely(stage.tools, ORDER)
    assert means.ended == []
