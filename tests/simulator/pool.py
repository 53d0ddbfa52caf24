"""Maps a function over items in forked processes, which inherit this process's patches.

Each idle worker takes the next item, so results arrive in no particular order; each depends only on its item. Nothing is queued, so memory
does not grow with the number of items. Only the parent handles Ctrl-C. A worker exits when its parent is gone.
"""

import multiprocessing
import os
import signal
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import contextmanager
from multiprocessing.connection import Connection, wait
from typing import TYPE_CHECKING, TypeVar, cast

from agent.toolkit.errors import QuorateError

if TYPE_CHECKING:
    from multiprocessing.context import ForkProcess

ResultT = TypeVar("ResultT")

FORK = multiprocessing.get_context("fork")
JOIN_TIMEOUT_S = 5.0


class WorkerDied(QuorateError):
    """A worker process was killed by a signal or ran out of memory."""


def cpu_count() -> int:
    """Return the number of processors that this process may use."""
    return len(os.sched_getaffinity(0))


def parallel_map[Item, ResultT](work: Callable[[Item], ResultT], items: Sequence[Item], jobs: int) -> Generator[ResultT]:
    """Yield `work(item)` for each item, in order of completion. Raise `WorkerDied` if a worker is killed.

    Closing or exhausting the generator ends all workers.
    """
    count = min(jobs, len(items))
    if count <= 1:
        yield from map(work, items)
        return
    next_index = FORK.Value("q", 0)

    def serve(pipe: Connection) -> None:
        parent = os.getppid()
        while os.getppid() == parent:
            with next_index.get_lock():
                index = next_index.value
                next_index.value = next_index.value + 1
            if index >= len(items):
                pipe.send((True, None))
                return
            pipe.send((False, work(items[index])))

    with _workers(serve, count) as pipes:
        open_pipes = set(pipes)
        while open_pipes:
            for pipe in wait(open_pipes):
                is_done, result = _receive(cast("Connection", pipe))
                if is_done:
                    open_pipes.remove(cast("Connection", pipe))
                else:
                    yield cast("ResultT", result)


def _receive(pipe: Connection) -> tuple[bool, object]:
    try:
        return cast("tuple[bool, object]", pipe.recv())
    except EOFError as error:
        raise WorkerDied("a process of the simulator died: perhaps there was too little memory") from error


@contextmanager
def _workers(serve: Callable[[Connection], None], count: int) -> Iterator[list[Connection]]:
    """Start the workers, and yield the pipes on which they send their results. All of them are terminated on exit."""
    processes: list[ForkProcess] = []
    pipes: list[Connection] = []
    try:
        for _ in range(count):
            reader, writer = FORK.Pipe(duplex=False)
            pipes.append(reader)
            # Workers are daemons because Ctrl-C can arrive between this function and the caller's block. Only the program's exit ends them
            # then.
            processes.append(FORK.Process(target=_worker_main, args=(serve, writer), daemon=True))
            with _sigint_blocked():
                processes[-1].start()
            writer.close()
        yield pipes
    finally:
        for process in processes:
            if process.pid is not None:
                process.terminate()
                process.join(JOIN_TIMEOUT_S)
        for pipe in pipes:
            pipe.close()


@contextmanager
def _sigint_blocked() -> Iterator[None]:
    """Block SIGINT within the block, so that a new worker cannot receive it before it ignores it.

    Ctrl-C is sent to every process of the terminal, but only the parent should handle it.
    """
    previous_mask = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT})
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, previous_mask)


def _worker_main(serve: Callable[[Connection], None], pipe: Connection) -> None:
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGINT})
    try:
        serve(pipe)
    except BrokenPipeError:
        os._exit(1)  # the parent is gone
