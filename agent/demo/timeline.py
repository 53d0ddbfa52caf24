"""The demo's timeline: the events of all agents, timed from the moment the primary is killed.

All agents run on one machine, so the CLOCK_BOOTTIME in their events is comparable.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import StrEnum

import aiohttp

from agent.toolkit.clients.http_session import open_session
from agent.toolkit.polling import Polling


class Step(StrEnum):
    """The steps of a failover, in the order in which they happen."""

    DETECTED = "detected"
    FENCED = "fenced"
    VACATED = "vacated"
    ELECTED = "elected"
    PROMOTED = "promoted"
    FIRST_WRITE = "first_write"
    REJOINED = "rejoined"


STEP_OF_EVENT = {
    "service.died": Step.DETECTED,
    "service.fenced": Step.FENCED,
    "lease.vacated": Step.VACATED,
    "lease.taken": Step.ELECTED,
    "service.promoted": Step.PROMOTED,
}
"""The step that each agent event marks. The demo itself observes the client's first write and the old primary's rejoin."""


@dataclass(frozen=True, slots=True)
class StepEvent:
    """An event that marks a step of the failover. `at_s` is CLOCK_BOOTTIME in seconds."""

    step: Step
    node: str
    at_s: float
    sentence: str


@dataclass(slots=True)
class Timeline:
    """The steps observed so far, each with its first occurrence after the kill."""

    killed_s: float = float("inf")
    steps: dict[Step, StepEvent] = field(default_factory=dict)
    on_step: Callable[[StepEvent], None] = lambda _event: None

    def add(self, step_event: StepEvent) -> None:
        """Record the event, unless it occurred before the primary was killed or its step has already been recorded."""
        if step_event.at_s < self.killed_s or step_event.step in self.steps:
            return
        self.steps[step_event.step] = step_event
        self.on_step(step_event)

    def at_ms(self, step: Step) -> float:
        """Return the milliseconds from the kill to this step."""
        return (self.steps[step].at_s - self.killed_s) * 1000

    async def wait_for(self, step: Step, timeout_s: float) -> bool:
        """Wait for the step, and return whether it happened before the timeout."""
        return await Polling(timeout_s, 0.02).until(lambda: step in self.steps)


def parse_step_event(node: str, line: bytes) -> StepEvent | None:
    """Return the step that a line of the event stream reports, or None for any other line (such as `events.lost`)."""
    if not line.startswith(b"data:"):
        return None
    try:
        event = json.loads(line[5:])
        step = STEP_OF_EVENT.get(str(event["kind"]))
        return None if step is None else StepEvent(step, node, float(event["fields"]["boot_s"]), str(event["sentence"]))
    except ValueError, KeyError, TypeError:
        return None


async def follow_events(node: str, address: str, timeline: Timeline) -> None:
    """Feed one agent's event stream into the timeline until cancelled, and reconnect whenever it breaks."""
    timeout = aiohttp.ClientTimeout(total=None, connect=1, sock_read=30)
    while True:
        with contextlib.suppress(aiohttp.ClientError, TimeoutError, OSError):
            async with (
                open_session() as session,
                session.get(f"http://{address}/api/v1/events", timeout=timeout) as response,
            ):
                async for line in response.content:
                    step_event = parse_step_event(node, line)
                    if step_event is not None:
                        timeline.add(step_event)
        await asyncio.sleep(0.1)
