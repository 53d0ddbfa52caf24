import asyncio
import threading
from collections.abc import Iterator

import pytest

from agent.toolkit.threads import MAX_ABANDONED_CALLS, OWNER, QUEUE_LIMIT, JobTimeout, Ticket, Withdrawn, Worker, in_thread
from tests.polling import WAIT_LIMIT_S, eventually_async


@pytest.fixture
def worker() -> Iterator[Worker]:
    worker = Worker("test")
    yield worker
    worker.stop()


async def test_job_runs_in_the_worker_thread_and_returns_its_result(worker: Worker) -> None:
    assert await worker.run(lambda _: threading.current_thread().name, 5) == "test"


async def test_exception_of_a_job_is_raised_in_the_caller(worker: Worker) -> None:
    def fail(_: Ticket) -> None:
        raise ValueError("no")

    with pytest.raises(ValueError, match="no"):
        await worker.run(fail, 5)
    assert await worker.run(lambda _: 1, 5) == 1


async def test_jobs_run_in_order(worker: Worker) -> None:
    done: list[int] = []
    await asyncio.gather(*(worker.run(lambda _, n=n: done.append(n), 5) for n in range(20)))  # type: ignore[misc]
    assert done == list(range(20))


def block_post_until_entered(worker: Worker) -> threading.Event:
    """Make `post` block until the job sets the returned event, so that the caller cannot time out before the job has started."""
    entered = threading.Event()
    post = worker.post
    worker.post = lambda job: post(job) and entered.wait(WAIT_LIMIT_S)
    return entered


async def test_timeout_cancels_a_queued_job_and_one_that_has_not_begun_its_change(worker: Worker) -> None:
    release = threading.Event()
    steps = []
    entered = block_post_until_entered(worker)

    def hang(ticket: Ticket) -> None:
        entered.set()
        release.wait(10)
        with pytest.raises(Withdrawn):
            ticket.claim()
        steps.append("stopped before its change")

    with pytest.raises(JobTimeout) as timeout:
        await worker.run(hang, 0.05)
    assert timeout.value.was_cancelled
    with pytest.raises(JobTimeout) as queued:
        await worker.run(lambda _: steps.append("begun"), 0.05)
    assert queued.value.was_cancelled
    release.set()
    await worker.run(lambda _: None, 5)
    assert steps == ["stopped before its change"]


async def test_timeout_does_not_cancel_a_job_that_has_begun_its_change(worker: Worker) -> None:
    release = threading.Event()
    entered = block_post_until_entered(worker)

    def hang(ticket: Ticket) -> None:
        ticket.claim()
        entered.set()
        release.wait(10)

    with pytest.raises(JobTimeout) as timeout:
        await worker.run(hang, 0.05)
    assert not timeout.value.was_cancelled
    release.set()


async def test_a_cancelled_caller_withdraws_its_job(worker: Worker) -> None:
    release = threading.Event()
    started = threading.Event()
    withdrawn_flags: list[bool] = []

    def hang(ticket: Ticket) -> None:
        started.set()
        release.wait(10)
        withdrawn_flags.append(ticket.withdrawn)

    task = asyncio.create_task(worker.run(hang, 10))
    await eventually_async(started.is_set)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    release.set()
    await worker.run(lambda _: None, 5)
    assert withdrawn_flags == [True]


async def test_hung_worker_queues_a_bounded_number_of_jobs(worker: Worker) -> None:
    release = threading.Event()

    def hang() -> None:
        release.wait(10)

    while worker.post(hang):
        pass
    assert worker._jobs.qsize() == QUEUE_LIMIT
    with pytest.raises(JobTimeout) as timeout:
        await worker.run(lambda _: None, 60)
    assert timeout.value.was_cancelled
    release.set()


async def test_stopped_worker_rejects_jobs_and_its_thread_exits(worker: Worker) -> None:
    await worker.run(lambda _: None, 5)
    worker.stop()
    with pytest.raises(JobTimeout):
        await worker.run(lambda _: None, 5)
    worker._thread.join(5)
    assert not worker._thread.is_alive()


def test_result_for_a_closed_event_loop_is_dropped() -> None:
    worker = Worker("test")
    release = threading.Event()
    done = threading.Event()

    def hang(_: Ticket) -> None:
        release.wait(10)

    async def run_until_timeout() -> None:
        with pytest.raises(JobTimeout):
            await worker.run(hang, 0.01)

    asyncio.run(run_until_timeout())
    release.set()
    worker.post(done.set)
    assert done.wait(5)
    worker.stop()


async def test_in_thread_returns_the_result_or_raises_the_exception() -> None:
    assert await in_thread(threading.get_ident) != threading.get_ident()
    with pytest.raises(ZeroDivisionError):
        await in_thread(lambda: 1 // 0)


async def test_hanging_in_thread_calls_block_no_others_and_can_be_cancelled() -> None:
    release = threading.Event()
    hung = [in_thread(release.wait) for _ in range(40)]
    async with asyncio.timeout(60):
        assert await in_thread(lambda: "well") == "well"
        assert await asyncio.to_thread(lambda: "well") == "well", "the loop's own threads are free"
    for task in hung:
        task.cancel()
    release.set()
    assert all(isinstance(result, asyncio.CancelledError) for result in await asyncio.gather(*hung, return_exceptions=True))


async def test_retries_of_a_hung_call_use_a_bounded_number_of_threads_and_delay_no_other_owner():
    release = threading.Event()
    started = []

    def read(name):
        started.append(name)
        return name == "other" or release.wait(WAIT_LIMIT_S)

    for _ in range(5 * MAX_ABANDONED_CALLS):
        in_thread(read, "abandoned").cancel()
    retry = in_thread(read, "retry")
    OWNER.set("other")
    assert await in_thread(read, "other")
    assert "retry" not in started

    release.set()
    assert await retry
    await eventually_async(lambda: started.count("abandoned") >= MAX_ABANDONED_CALLS)
    assert started.count("abandoned") == MAX_ABANDONED_CALLS
