"""The client's host for engine redis: the same files and the same clocks as client.py, which says what they mean.

    python -m tests.lab.redis_client PLAN.json        # until its standard input ends

- Writer: one attempt at a time: a new id goes into a set. Acknowledged = Redis said so; with `wait_for` also that as many replicas have it
  (WAIT), within the same 200 ms.
- Sampler: each member on its own address, over a connection that is kept: who takes an INCR is writable. It waits for no replica.
"""

from __future__ import annotations

import asyncio
import json
import os
import signal
import sys
from contextlib import AsyncExitStack
from pathlib import Path

from actions.base import ActionError
from actions.redis.instance import Address
from actions.redis.session import RedisSession, connected
from tests.lab.client import ACKNOWLEDGED, LATE_NS, NICE, Plan
from tests.lab.priority import be_punctual
from tests.lab.wire import now_ns

LEDGER = "lab:ledger"
SAMPLE = "lab:sample"
LIMIT_S = 0.2
WAIT_S = 0.15


class Line:
    """A connection to one address that is opened when it is needed and dropped after any error."""

    def __init__(self, target: str) -> None:
        host, _, port = target.rpartition(":")
        self._address = Address(host, int(port))
        self._stack = AsyncExitStack()
        self._session: RedisSession | None = None

    async def session(self) -> RedisSession:
        if self._session is None:
            async with asyncio.timeout(LIMIT_S):
                self._session = await self._stack.enter_async_context(connected(self._address))
        return self._session

    async def drop(self) -> None:
        self._session = None
        await self._stack.aclose()


class Client:
    """Writer and sampler on one loop."""

    def __init__(self, plan: Plan) -> None:
        self._plan = plan
        self._files = {name: (Path(plan.folder) / name).open("a", encoding="utf-8", buffering=1) for name in ("ledger", "samples", "notes")}
        self._noted = ""
        self._first = next(iter(plan.members), "")

    async def write(self) -> None:
        """One attempt after the other, each `every_s` at most."""
        lines = [Line(target) for target in self._plan.targets]
        place = 0
        identity = 0
        while lines:
            identity = identity + 1
            began_ns = now_ns()
            try:
                session = await lines[place].session()
                sent_ns = now_ns()
                async with asyncio.timeout(LIMIT_S):
                    await self._add(session, identity)
            except (ActionError, TimeoutError) as error:
                await lines[place].drop()
                place = (place + 1) % len(lines)
                self._note(identity, str(error) or "no answer in time")
            else:
                self._files["ledger"].write(f"{identity} {sent_ns} {now_ns()}\n")
                self._note(identity, ACKNOWLEDGED)
            await asyncio.sleep(max(0.0, self._plan.every_s - (now_ns() - began_ns) / 1e9))

    async def _add(self, session: RedisSession, identity: int) -> None:
        await session.execute("SADD", LEDGER, identity)
        if not self._plan.wait_for:
            return
        try:
            async with asyncio.timeout(WAIT_S):
                having = int(str(await session.execute("WAIT", self._plan.wait_for, 0)))  # its own time-outs come up to 100 ms late
        except TimeoutError:
            having = 0
        if having < self._plan.wait_for:
            raise ActionError("no replica has it in time")

    def _note(self, identity: int, sentence: str) -> None:
        if sentence != self._noted:
            self._files["notes"].write(json.dumps({"at_ns": now_ns(), "id": identity, "writer": sentence}) + "\n")
            self._noted = sentence

    async def sample(self, name: str, target: str) -> None:
        """Ask one member at fixed times whether it takes a write."""
        line = Line(target)
        takes = False
        next_ns = now_ns()
        while True:
            if (late_ns := now_ns() - next_ns) > LATE_NS and name == self._first:  # one loop: when it is late, it is so for all of them
                self._files["samples"].write(f"late {late_ns} {now_ns()}\n")
            try:
                session = await line.session()
                sent_ns = now_ns()
                async with asyncio.timeout(LIMIT_S):
                    await session.execute("INCR", SAMPLE)
                takes = True
                self._files["samples"].write(f"took {name} {sent_ns} {now_ns()}\n")
            except (ActionError, TimeoutError):
                await line.drop()
                if takes:
                    self._files["samples"].write(f"ended {name} {now_ns()}\n")
                takes = False
            next_ns = max(next_ns + int(self._plan.sample_s * 1e9), now_ns())
            await asyncio.sleep(max(0.0, (next_ns - now_ns()) / 1e9))

    async def run(self) -> None:
        """Until standard input ends or SIGTERM comes."""
        is_over = asyncio.Event()
        loop = asyncio.get_running_loop()
        loop.add_signal_handler(signal.SIGTERM, is_over.set)
        loop.add_reader(0, lambda: None if os.read(0, 4096) else is_over.set())
        async with asyncio.TaskGroup() as tasks:
            running = [tasks.create_task(self.write()), *(tasks.create_task(self.sample(*each)) for each in self._plan.members.items())]
            await is_over.wait()
            loop.remove_reader(0)
            for task in running:
                task.cancel()


def main() -> int:
    os.nice(NICE)
    be_punctual()
    asyncio.run(Client(Plan(**json.loads(Path(sys.argv[1]).read_text(encoding="utf-8")))).run())
    return 0


if __name__ == "__main__":
    sys.exit(main())
