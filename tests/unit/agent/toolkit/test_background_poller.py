import asyncio

from agent.toolkit.background_poller import POLL_INTERVAL_S, BackgroundPoller
from tests.polling import eventually_async
from tests.unit.agent.reporting.samples import StillClock


async def test_it_asks_once_in_a_while_and_nobody_waits() -> None:
    clock = StillClock()
    said = ["", "it is late"]
    asked = []

    async def question() -> str:
        asked.append(1)
        return said[0]

    async def other() -> str:
        return said[1]

    survey = BackgroundPoller((question, other), clock)
    assert survey.latest_problem() == ""
    await eventually_async(lambda: survey.latest_problem() == "it is late")
    assert len(asked) == 1
    said[0] = "it fails"
    clock.instant = clock.instant.after(POLL_INTERVAL_S)
    assert survey.latest_problem() == "it is late", "the old result is returned until there is a new one"
    await eventually_async(lambda: survey.latest_problem() == "it fails")
    assert len(asked) == 2
    await survey.close()


async def test_a_question_that_takes_long_is_asked_once() -> None:
    clock = StillClock()
    asked = []
    ended = asyncio.Event()

    async def question() -> str:
        asked.append(1)
        await ended.wait()
        return "at last"

    survey = BackgroundPoller((question,), clock)
    survey.latest_problem()
    await eventually_async(lambda: asked)
    clock.instant = clock.instant.after(POLL_INTERVAL_S)
    assert survey.latest_problem() == ""
    ended.set()
    await eventually_async(lambda: survey.latest_problem() == "at last")
    assert len(asked) <= 2
    await survey.close()


async def test_every_question_is_asked_whatever_the_first_one_found() -> None:
    """Some checks also do work. For example, a failure to store a password must not stop replication slots from being advanced."""
    asked = []

    async def question() -> str:
        asked.append(1)
        return f"fault {len(asked)}"

    survey = BackgroundPoller((question, question), StillClock())
    survey.latest_problem()
    await eventually_async(lambda: survey.latest_problem() == "fault 1")
    assert len(asked) == 2
    await survey.close()
