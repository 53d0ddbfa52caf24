import asyncio
import json

import pytest
from aiohttp import web

from agent.decision.event_kind import EventKind
from agent.demo.timeline import STEP_OF_EVENT, Step, StepEvent, Timeline, follow_events, parse_step_event
from tests.polling import eventually_async


def step_event(step: Step, at_s: float, node: str = "pg1") -> StepEvent:
    return StepEvent(step, node, at_s, "words")


def event_line(kind: str, at_s: float = 101.5) -> bytes:
    return b"data: " + json.dumps({"kind": kind, "sentence": "words", "fields": {"boot_s": at_s}}).encode() + b"\n"


def test_each_step_is_recorded_once_and_only_after_the_kill() -> None:
    reported: list[StepEvent] = []
    timeline = Timeline(on_step=reported.append)
    timeline.add(step_event(Step.FENCED, 5))
    assert timeline.steps == {}, "steps before the kill are ignored"
    timeline.killed_s = 100
    timeline.add(step_event(Step.FENCED, 99.9))
    timeline.add(step_event(Step.FENCED, 100.25))
    timeline.add(step_event(Step.FENCED, 100.5, "pg2"))
    timeline.add(step_event(Step.DETECTED, 100))
    assert [(event.step, event.at_s) for event in reported] == [(Step.FENCED, 100.25), (Step.DETECTED, 100)]
    assert (timeline.at_ms(Step.FENCED), timeline.at_ms(Step.DETECTED)) == (250, 0)


async def test_wait_for_returns_when_the_step_occurs_or_times_out() -> None:
    timeline = Timeline(killed_s=100)
    assert not await timeline.wait_for(Step.PROMOTED, 0.01)
    waiting = asyncio.create_task(timeline.wait_for(Step.PROMOTED, 60))
    for step in (Step.FENCED, Step.PROMOTED):
        await asyncio.sleep(0)
        timeline.add(step_event(step, 101))
    assert await waiting
    assert await timeline.wait_for(Step.PROMOTED, 0)


@pytest.mark.parametrize(("kind", "step"), [(kind, STEP_OF_EVENT.get(kind)) for kind in EventKind])
def test_agent_events_are_parsed_into_steps(kind: EventKind, step: Step | None) -> None:
    assert parse_step_event("pg2", event_line(kind)) == (None if step is None else StepEvent(step, "pg2", 101.5, "words"))


def test_every_agent_step_maps_from_an_existing_event_kind() -> None:
    assert set(STEP_OF_EVENT) <= {kind.value for kind in EventKind}
    assert set(Step) - set(STEP_OF_EVENT.values()) == {Step.FIRST_WRITE, Step.REJOINED}


@pytest.mark.parametrize(
    "text",
    [
        b"",
        b": a comment\n",
        b"event: lease.taken\n",
        b"data: \n",
        b"data: {\n",
        b"data: []\n",
        b'data: {"lost": 3}\n',
        b'data: {"kind": "lease.taken"}\n',
        b'data: {"kind": "lease.taken", "sentence": "x", "fields": {"boot_s": "soon"}}\n',
    ],
)
def test_line_that_is_not_a_valid_event_is_ignored(text: bytes) -> None:
    assert parse_step_event("pg1", text) is None


async def test_event_stream_is_reopened_after_it_ends() -> None:
    connection_count = 0

    async def events(request: web.Request) -> web.StreamResponse:
        nonlocal connection_count
        connection_count += 1
        response = web.StreamResponse()
        await response.prepare(request)
        if connection_count == 1:
            await response.write(b'data: {"lost": 3}\n' + event_line("service.died", 100.5))
        else:
            await response.write(event_line("lease.taken", 101))
        return response

    app = web.Application()
    app.router.add_get("/api/v1/events", events)
    runner = web.AppRunner(app)
    await runner.setup()
    site = web.TCPSite(runner, "127.0.0.1", 0)
    await site.start()
    port = runner.addresses[0][1]
    timeline = Timeline(killed_s=100)
    follow_task = asyncio.create_task(follow_events("pg3", f"127.0.0.1:{port}", timeline))
    try:
        await eventually_async(lambda: len(timeline.steps) == 2, 5)
        assert {step: event.node for step, event in timeline.steps.items()} == {Step.DETECTED: "pg3", Step.ELECTED: "pg3"}
        assert not follow_task.done()
    finally:
        follow_task.cancel()
        await runner.cleanup()
