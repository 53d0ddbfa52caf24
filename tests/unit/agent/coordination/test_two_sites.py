import asyncio
from pathlib import Path

import pytest

from agent.coordination.local.coordinator import LocalCoordinator
from agent.coordination.two_sites import ActiveSiteCoordinator
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import CoordinationError


async def test_requests_follow_a_site_change_and_a_reply_from_the_old_site_is_dropped(tmp_path: Path) -> None:
    by_site = {site: await LocalCoordinator.open(tmp_path / f"{site}.sqlite", SystemClock()) for site in ("east", "west")}
    coordinator = ActiveSiteCoordinator(by_site, "east")
    try:
        assert await coordinator.identity() == await by_site["east"].identity()
        pending_wait = asyncio.create_task(coordinator.wait("main/", (await coordinator.read("main/", 30)).index, 1.0))
        await asyncio.sleep(0)
        coordinator.move_to("west")
        with pytest.raises(CoordinationError, match="moved"):
            await pending_wait
        assert await coordinator.identity() == await by_site["west"].identity() != await by_site["east"].identity()
    finally:
        for site_coordinator in by_site.values():
            await site_coordinator.close()
