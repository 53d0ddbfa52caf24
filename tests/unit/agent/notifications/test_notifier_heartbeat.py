import asyncio
from dataclasses import replace

import pytest
from pydantic import SecretStr

from agent.configuration.sections.notifications import Webhook
from agent.notifications.notifier import HeartbeatSender, heartbeat_body, may_send_heartbeat
from agent.notifications.transports import WebhookTransport
from agent.reporting.metrics import Metrics
from agent.reporting.status import Level, Verdict
from tests.polling import eventually_async
from tests.servers.webhook_receiver import receiving
from tests.unit.agent.reporting.samples import channel_finding, document


def test_heartbeat_names_the_node_and_its_worst_problem() -> None:
    (healthy,) = document().groups
    failing = replace(healthy, name="cache", verdict=Verdict(Level.BAD, "cache has taken no writes for 42 s", "r1: its service is down"))
    assert heartbeat_body(replace(document(), groups=(healthy, failing))) == {
        "version": 1,
        "text": "pg1: cache has taken no writes for 42 s; r1: its service is down",
        "title": "pg1: cache has taken no writes for 42 s; r1: its service is down",
        "level": "bad",
        "node": "pg1",
        "time": "2027-01-15T08:00:00Z",
    }
    assert heartbeat_body(replace(document(), groups=()))["text"] == "pg1: no groups are configured"


@pytest.mark.parametrize(
    ("states", "is_sent"),
    [({"ops": "failed", "sms": "passed"}, True), ({"ops": "failed", "sms": "accepted", "pulse": "passed"}, False), ({}, False)],
)
def test_heartbeat_needs_a_channel_that_is_known_to_work(states: dict[str, str], is_sent: bool) -> None:
    status = replace(document(), preconditions=tuple(channel_finding(*item) for item in states.items()))
    assert may_send_heartbeat(status, ["ops", "sms"]) is is_sent
    assert may_send_heartbeat(status, [])


async def test_heartbeat_keeps_being_sent_while_the_receiver_returns_errors() -> None:
    async with receiving() as receiver:
        receiver.status = 500
        sender = HeartbeatSender(
            "pulse", WebhookTransport(Webhook(url=SecretStr(receiver.url)), "pg1"), 0.05, Metrics(), document, lambda _: True
        )
        task = asyncio.create_task(sender.run())
        await eventually_async(lambda: len(receiver.bodies) > 2)
        expected_problem = f"webhook at 127.0.0.1:{receiver.port}: HTTP 500: ok"
        # A response that takes longer than one period counts as a timeout instead.
        await eventually_async(lambda: sender.problem == expected_problem, what=expected_problem)
        receiver.status = 200
        await eventually_async(lambda: receiver.accepted and not sender.problem)
        task.cancel()
