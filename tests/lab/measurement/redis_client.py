"""The lab's Redis client. It uses the same files and clock as client.py, which describes them.

    python -m tests.lab.measurement.redis_client PLAN.json        # runs until its standard input is closed

- The writer adds a new ID to a set, one attempt at a time. A write is acknowledged if Redis confirms it within `timeout_s`. With
  `wait_for`, WAIT must also confirm in that time that this many replicas have it.
- The sampler keeps a connection to each member's own address. A member is writable if it accepts an INCR, regardless of replicas.
"""

import asyncio
import json
import os
import signal
import sys
from contextlib import AsyncExitStack
from pathlib import Path

from actions.base import ActionError
from actions.instance import Login
from actions.redis.instance import Address
from actions.redis.session import RedisRefused, RedisSession, connected
from agent.toolkit.security.secrets import current_secret
from agent.toolkit.security.tls import Tls
from tests.lab.measurement.polling_connection import now_ns
from tests.lab.measurement.postgres_client import ACKNOWLEDGED, LATE_NS, NICE, Plan
from tests.lab.priority import use_realtime_priority

LEDGER = "lab:ledger"
SAMPLE = "lab:sample"
WAIT_TIMEOUT_S = 0.15


class LazyConnection:
    """A connection to one address. It is opened on demand, and closed after any error."""

    def __init__(self, target: str, plan: Plan) -> None:
        self._timeout_s = plan.timeout_s
        host, _, port = target.rpartition(":")
        login = Login("default", lambda: current_secret(Path(plan.password_file)) if plan.password_file else None)
        ca, cert, key = (Path(plan.tls_directory, f"{name}.pem") for name in ("ca", "cert", "key"))
        self._address = Address(host, int(port), login, tls=Tls(ca, cert=cert, key=key).context() if plan.tls_directory else None)
        self._stack = AsyncExitStack()
        self._session: RedisSession | None = None

    async def session(self) -> RedisSession:
        if self._session is None:
            async with asyncio.timeout(self._timeout_s):
                self._session = await self._stack.enter_async_context(connected(self._address))
        return self._session

    async def drop(self) -> None:
        self._session = None
        await self._stack.aclose()


class Client:
    """The writer and the sampler, on one event loop."""

    def __init__(self, plan: Plan) -> None:
        self._plan = plan
        self._files = {name: (Path(plan.folder) / name).open("a", buffering=1) for name in ("ledger", "samples", "notes")}
        self._last_note = ""
        self._first_member = next(iter(plan.members), "")

    async def write(self) -> None:
        """Write continuously, with at most one attempt every `every_s`."""
        connections = [LazyConnection(target, self._plan) for target in self._plan.targets]
        index = 0
        row_id = 0
        while connections:
            row_id = row_id + 1
            began_ns = now_ns()
            try:
                session = await connections[index].session()
                sent_ns = now_ns()
                async with asyncio.timeout(self._plan.timeout_s):
                    await self._add(session, row_id)
            except (ActionError, TimeoutError) as error:
                await connections[index].drop()
                index = (index + 1) % len(connections)
                self._note(row_id, str(error) or "no answer in time")
            else:
                self._files["ledger"].write(f"{row_id} {sent_ns} {now_ns()}\n")
                self._note(row_id, ACKNOWLEDGED)
            await asyncio.sleep(max(0.0, self._plan.every_s - (now_ns() - began_ns) / 1e9))

    async def _add(self, session: RedisSession, row_id: int) -> None:
        await session.execute("SADD", LEDGER, row_id)
        if not self._plan.wait_for:
            return
        try:
            async with asyncio.timeout(WAIT_TIMEOUT_S):
                replica_count = int(
                    str(await session.execute("WAIT", self._plan.wait_for, 0))
                )  # WAIT's own timeout can fire up to 100 ms late
        except TimeoutError:
            replica_count = 0
        if replica_count < self._plan.wait_for:
            raise ActionError("no replica has it in time")

    def _note(self, row_id: int, sentence: str) -> None:
        if sentence != self._last_note:
            self._files["notes"].write(json.dumps({"at_ns": now_ns(), "id": row_id, "writer": sentence}) + "\n")
            self._last_note = sentence

    async def sample(self, name: str, target: str) -> None:
        """Probe at a fixed interval whether one member accepts writes."""
        connection = LazyConnection(target, self._plan)
        is_writable = False
        next_ns = now_ns()
        while True:
            # All members share the event loop, so record its delay only once.
            if (late_ns := now_ns() - next_ns) > LATE_NS and name == self._first_member:
                self._files["samples"].write(f"late {late_ns} {now_ns()}\n")
            try:
                session = await connection.session()
                sent_ns = now_ns()
                async with asyncio.timeout(self._plan.timeout_s):
                    await session.execute("INCR", SAMPLE)
                is_writable = True
                self._files["samples"].write(f"took {name} {sent_ns} {now_ns()}\n")
            except (ActionError, TimeoutError) as error:
                if not isinstance(error, RedisRefused):  # a replica refuses every sample, and a login costs far more than a sample
                    await connection.drop()
                if is_writable:
                    self._files["samples"].write(f"ended {name} {now_ns()}\n")
                is_writable = False
            next_ns = max(next_ns + int(self._plan.sample_s * 1e9), now_ns())
            await asyncio.sleep(max(0.0, (next_ns - now_ns()) / 1e9))

    async def run(self) -> None:
        """Run until standard input is closed or SIGTERM arrives."""
        stopped = asyncio.Event()
        loop = asyncio.get_running_loop()
        loop.add_signal_handler(signal.SIGTERM, stopped.set)
        loop.add_reader(0, lambda: None if os.read(0, 4096) else stopped.set())
        async with asyncio.TaskGroup() as tasks:
            running = [tasks.create_task(self.write()), *(tasks.create_task(self.sample(*member)) for member in self._plan.members.items())]
            await stopped.wait()
            loop.remove_reader(0)
            for task in running:
                task.cancel()


def main() -> int:
    os.nice(NICE)
    use_realtime_priority()
    asyncio.run(Client(Plan(**json.loads(Path(sys.argv[1]).read_text()))).run())
    return 0


if __name__ == "__main__":
    sys.exit(main())
