"""A control test for the safety tests: without fences, a fault causes a split brain, and the sampler detects it."""

import signal
from pathlib import Path

import pytest

from tests.polling import eventually_async
from tests.servers.group import ClusterOptions, running_group

pytestmark = pytest.mark.extended


async def test_frozen_agent_without_fences_causes_a_split_brain(postgres_bin: Path) -> None:
    """The test's relay cuts the primary's host off from the voters, while a local client still reaches the primary."""
    async with running_group(ClusterOptions(bin_dir=postgres_bin, group={"fence": []}), cuttable=True) as group:
        group.relays[group.leader].cut()
        await group.freeze_agent(group.leader)
        await group.new_leader()
        await eventually_async(lambda: group.sampler.overlap_s() > 1.0, what="without a fence, two servers accept writes")
        group.signal_agent(group.leader, signal.SIGCONT)
