"""A client that runs on another host: `python steady_writer.py CONNINFO SECONDS [PAUSE]`.

It inserts rows in a loop on one connection and reconnects after any error. For each attempt it prints the end time (CLOCK_MONOTONIC), the
duration and the outcome. With PAUSE, each statement first sleeps that long on the server, so that a commit is requested early and
acknowledged late.
"""

import asyncio
import sys
import time

import psycopg

CONNECT_TIMEOUT_S = 1
STATEMENT_TIMEOUT_S = 2.0
INTERVAL_S = 0.02


async def main(conninfo: str, seconds: float, pause_s: float) -> None:
    end_s = time.monotonic() + seconds
    sql = "INSERT INTO written SELECT extract(epoch FROM clock_timestamp()) FROM pg_sleep(%s)"
    connection: psycopg.AsyncConnection[tuple[object, ...]] | None = None
    while time.monotonic() < end_s:
        started_s = time.monotonic()
        outcome = "ok"
        try:
            async with asyncio.timeout(STATEMENT_TIMEOUT_S + pause_s):
                if connection is None:
                    connection = await psycopg.AsyncConnection.connect(conninfo, connect_timeout=CONNECT_TIMEOUT_S, autocommit=True)
                await connection.execute(sql, (pause_s,))
        except (psycopg.Error, TimeoutError, OSError) as error:
            outcome = "lost" if connection is not None else "shut"
            outcome += " silence" if isinstance(error, TimeoutError) else ""
            if connection is not None:
                await connection.close()
            connection = None
        now_s = time.monotonic()
        sys.stdout.write(f"{now_s:.3f} {now_s - started_s:.3f} {outcome}\n")
        sys.stdout.flush()
        await asyncio.sleep(INTERVAL_S)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], float(sys.argv[2]), float(sys.argv[3]) if len(sys.argv) > 3 else 0.0))
