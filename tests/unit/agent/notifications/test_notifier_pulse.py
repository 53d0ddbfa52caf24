from __future__ import annotations

import asyncio
from dataclasses import replace

from pydantic import SecretStr

from agent.configuration.notifications import Webhook
from agent.notifications.notifier import HeartbeatSender, heartbeat_body
from agent.notifications.transports import WebhookTransport
from agent.reporting.metrics import Metrics
from agent.reporting.status import Level, Verdict
from tests.polling import eventually_async
from tests.servers.notice_receiver import receiving
from tests.unit.agent.reporting.samples import document
from tests.unit.agent.stage import ShiftedClock


def test_it_says_who_lives_and_the_worst_that_it_sees() -> None:
    (well,) = document().groups
    ill = replace(well, name="cache", verdict=Verdict(Level.BAD, "cache has taken no writes for 42 s", "r1: its service is down"))
    assert heartbeat_body(replace(document(), groups=(well, ill))) == {
        "version": 1,
        "text": "pg1: cache has taken no writes for 42 s; r1: its service is down",
        "title": "pg1: cache has taken no writes for 42 s; r1: its service is down",
        "level": "bad",
        "node": "pg1",
        "time": "2027-01-15T08:00:00Z",
    }
    assert heartbeat_body(replace(document(), groups=()))["text"] == "pg1: no groups are configured"


async def test_it_goes_on_whatever_the_other_side_says() -> None:
    async with receiving() as watch:
        watch.status = 500
        pulse = HeartbeatSender(
            "pulse", WebhookTransport(Webhook(url=SecretStr(watch.url)), "pg1"), 0.05, ShiftedClock(), Metrics(), document
        )
        beating = asyncio.create_task(pulse.run())
        await eventually_async(lambda: len(watch.bodies) > 2)
        refused = f"webhook at 127.0.0.1:{watch.port}: HTTP 500: ok"
        # A response that takes longer than one period counts as a timeout instead.
        await eventually_async(lambda: pulse.problem == refused, what=refused)
        watch.status = 200
        await eventually_async(lambda: watch.taken and not pulse.problem)
        beating.cancel()
