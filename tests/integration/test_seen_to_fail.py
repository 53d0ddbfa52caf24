"""The safety tests can fail: without a fence the same schedule as in test_faults.py has two primaries, and they are seen."""

from __future__ import annotations

import signal
from pathlib import Path

from tests.polling import eventually_async
from tests.servers.group import ClusterOptions, running_group


async def test_frozen_agent_without_fences_overlaps(postgres_bin: Path) -> None:
    """The primary's host is cut off from the observers (a wire that this test holds), and a client beside it still reaches it."""
    async with running_group(ClusterOptions(bin_dir=postgres_bin, group={"fence": []}), cuttable=True) as group:
        group.relays[group.leader].cut()
        await group.freeze_agent(group.leader)
        await group.new_leader()
        await eventually_async(lambda: group.sampler.overlap_s() > 1.0, what="without a fence two take writes")
        group.signal_agent(group.leader, signal.SIGCONT)
