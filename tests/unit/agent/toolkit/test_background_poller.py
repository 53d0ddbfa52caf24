import asyncio

from agent.toolkit.background_poller import POLL_INTERVAL_S, BackgroundPoller
from tests.polling import eventually_async
from tests.unit.agent.reporting.samples import ManualClock


async def test_checks_run_periodically_in_the_background() -> None:
    clock = ManualClock()
    problems = ["", "it is late"]
    calls = []

    async def check() -> str:
        calls.append(1)
        return problems[0]

    async def other_check() -> str:
        return problems[1]

    poller = BackgroundPoller((check, other_check), clock)
    assert poller.latest_problem() == ""
    await eventually_async(lambda: poller.latest_problem() == "it is late")
    assert len(calls) == 1
    problems[0] = "it fails"
    clock.instant = clock.instant.after(POLL_INTERVAL_S)
    assert poller.latest_problem() == "it is late", "the old result is returned until there is a new one"
    await eventually_async(lambda: poller.latest_problem() == "it fails")
    assert len(calls) == 2
    await poller.close()


async def test_slow_check_is_not_started_again_while_it_runs() -> None:
    clock = ManualClock()
    calls = []
    may_finish = asyncio.Event()

    async def check() -> str:
        calls.append(1)
        await may_finish.wait()
        return "at last"

    poller = BackgroundPoller((check,), clock)
    poller.latest_problem()
    await eventually_async(lambda: calls)
    clock.instant = clock.instant.after(POLL_INTERVAL_S)
    assert poller.latest_problem() == ""
    may_finish.set()
    await eventually_async(lambda: poller.latest_problem() == "at last")
    assert len(calls) <= 2
    await poller.close()


async def test_every_check_runs_even_if_an_earlier_one_finds_a_problem() -> None:
    """Some checks also do work. For example, a failure to store a password must not stop replication slots from being advanced."""
    calls = []

    async def check() -> str:
        calls.append(1)
        return f"fault {len(calls)}"

    poller = BackgroundPoller((check, check), ManualClock())
    poller.latest_problem()
    await eventually_async(lambda: poller.latest_problem() == "fault 1")
    assert len(calls) == 2
    await poller.close()
