"""The client that records a history on Redis, without WAIT and without a timeout. See list_client.py.

    python -m tests.lab.client_history.redis_list_client PLAN.json    # runs until its standard input is closed

An operation may wait for ever, so that a late reply is recorded. Another connection takes its place meanwhile. Several of these clients
share the files, and one may die with its host, so an append is recorded as unknown before it is sent.
"""

import asyncio
import contextlib
import itertools
import json
import os
import random
import sys
from pathlib import Path

from actions.base import ActionError
from actions.redis.instance import Address
from actions.redis.session import RedisRefused, connected
from tests.lab.client_history.list_client import READ_PERIODS, RETRY_S, draw_key
from tests.lab.client_history.operations import APPENDS_FILE, READS_FILE, Append, Outcome, Read, as_line
from tests.lab.measurement.polling_connection import now_ns
from tests.lab.measurement.postgres_client import Plan

KEY_PREFIX = "lab:list:"
CONNECT_TIMEOUT_S = 2.0
MAX_WAITING = 500
_numbers = itertools.count(now_ns() // 1000 * 100_000)
"""Unique among all clients, unless two start in the same microsecond."""


class Workers:
    def __init__(self, plan, history: Path):
        self._plan = plan
        self._files = {name: os.open(history / name, os.O_WRONLY | os.O_APPEND | os.O_CREAT) for name in (APPENDS_FILE, READS_FILE)}
        self._in_use = set()

    def _record(self, operation):
        os.write(self._files[APPENDS_FILE if isinstance(operation, Append) else READS_FILE], as_line(operation).encode())

    async def _append(self, session, member, connection):
        append = Append(member, connection, now_ns(), sys.maxsize, draw_key(1), next(_numbers), Outcome.UNKNOWN)
        self._record(append)
        try:
            await session.execute("RPUSH", f"{KEY_PREFIX}{append.key}", append.value)
        except RedisRefused:
            self._record(append._replace(completed_ns=now_ns(), outcome=Outcome.FAILED))
            raise
        self._record(append._replace(completed_ns=now_ns(), outcome=Outcome.ACKNOWLEDGED))

    async def _read(self, session, member, _):
        key = draw_key(random.choice(READ_PERIODS))  # noqa: S311 (not used for security)
        invoked_ns = now_ns()
        commands = (("MULTI",), ("ROLE",), ("LRANGE", f"{KEY_PREFIX}{key}", 0, -1), ("EXEC",))
        session.send(*commands)
        role, values = [await session.read_reply(command[0]) for command in commands][-1]
        self._record(Read(member, role[0] != "master", invoked_ns, now_ns(), key, [int(value) for value in values]))

    async def _use_connection(self, member, operate, progress: asyncio.Event):
        host, _, port = self._plan.members[member].rpartition(":")
        connection = next(_numbers)
        with contextlib.suppress(ActionError, TimeoutError):
            async with contextlib.AsyncExitStack() as stack:
                async with asyncio.timeout(CONNECT_TIMEOUT_S):
                    session = await stack.enter_async_context(connected(Address(host, int(port))))
                while progress in self._in_use:
                    await operate(session, member, connection)
                    progress.set()
                    await asyncio.sleep(random.uniform(0.5, 1.5) * self._plan.every_s)  # noqa: S311 (as above)

    async def _work(self, member, operate):
        """Keep one connection busy, and open another whenever that has failed or has been waiting for `timeout_s`."""
        waiting = set()
        while len(waiting) < MAX_WAITING:
            progress = asyncio.Event()
            self._in_use.add(progress)
            task = asyncio.create_task(self._use_connection(member, operate, progress))
            waiting.add(task)
            task.add_done_callback(waiting.discard)
            progress.set()
            while progress.is_set() and not task.done():
                progress.clear()
                await asyncio.wait([task], timeout=self._plan.timeout_s)
            self._in_use.discard(progress)
            if task.done():
                task.result()
            await asyncio.sleep(RETRY_S)

    async def run(self):
        """The client with targets also reads. The others run on members."""
        operations = (self._append, self._read) * 3 if self._plan.targets else (self._append,)
        work = asyncio.gather(*(self._work(member, operate) for member in self._plan.members for operate in operations))
        asyncio.get_running_loop().add_reader(0, lambda: os.read(0, 4096) or os._exit(0))
        await work


if __name__ == "__main__":
    given = Plan(**json.loads(Path(sys.argv[1]).read_text()))
    asyncio.run(Workers(given, Path(given.folder) if given.targets else Path(given.folder).parent).run())
