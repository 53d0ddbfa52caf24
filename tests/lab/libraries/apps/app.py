"""Applications with Python's libraries. The arguments are a scenario and its parameters; applications.py defines the output."""

import asyncio
import contextlib
import importlib
import itertools
import os
import runpy
import socket
import sys
import threading
import time
from pathlib import Path

INTERVAL_S = 0.2
VIP = "192.0.2.100"


def log(name, event, number=0, detail=""):
    os.write(1, f"{time.time()}\t{name}\t{event}\t{number}\t{' '.join(str(detail).split())[:150]}\n".encode())


def repeat(name, work, pause_s=lambda _: INTERVAL_S):
    """Run `work` with rising numbers in a thread of its own."""

    def loop():
        for number in itertools.count(1):
            try:
                work(number)
                log(name, "ok", number)
            except Exception as error:  # noqa: BLE001 - every error is a result
                log(name, "error", number, f"{type(error).__name__}: {error}")
            threading.Event().wait(pause_s(number))

    threading.Thread(target=loop, daemon=True).start()


def snippet(name):
    return runpy.run_path(f"{os.environ['SNIPPETS']}/{name}.py")


def query_with(name, execute):
    repeat(name, lambda number: execute(f"INSERT INTO app VALUES ('{name}', {number})"))  # noqa: S608 - fixed names
    repeat(f"{name}: a long query", lambda _: execute("SELECT pg_sleep(1)"))


def postgres(host_list):
    import psycopg  # noqa: PLC0415 - only this scenario needs these libraries
    import psycopg_pool  # noqa: PLC0415
    import sqlalchemy  # noqa: PLC0415

    def with_pool(pool):
        def execute(statement):
            with pool.connection() as connection:
                connection.execute(statement)

        return execute

    engine = sqlalchemy.create_engine(f"postgresql+psycopg://{VIP}")

    def with_engine(statement):
        with engine.begin() as connection:
            connection.exec_driver_sql(statement)

    def listen(_):
        with psycopg.connect(host=VIP, autocommit=True) as connection:
            connection.execute("LISTEN news")
            for _ in connection.notifies():
                log("psycopg: LISTEN", "ok")

    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()
    asyncpg_pool = asyncio.run_coroutine_threadsafe(snippet("asyncpg")["create_pool"](), loop).result()
    query_with("asyncpg", lambda statement: asyncio.run_coroutine_threadsafe(asyncpg_pool.execute(statement), loop).result())
    query_with("psycopg", snippet("psycopg")["execute"])
    query_with("psycopg at its defaults", with_pool(psycopg_pool.ConnectionPool(f"host={VIP}", open=True)))
    query_with("psycopg with a host list", with_pool(psycopg_pool.ConnectionPool(host_list, open=True)))
    query_with("SQLAlchemy", snippet("sqlalchemy")["execute"])
    query_with("SQLAlchemy at its defaults", with_engine)
    repeat("psycopg: LISTEN", listen)

    def notify(_):
        with psycopg.connect(host=VIP, autocommit=True, connect_timeout=2, tcp_user_timeout=500) as connection:
            for _ in range(1000):
                connection.execute("SELECT pg_notify('news', ''), pg_sleep(0.1)")

    repeat("", notify)


def use_redis(name, client):
    def listen(_):
        with client.pubsub(ignore_subscribe_messages=True) as subscription:
            subscription.subscribe("news")
            for _ in subscription.listen():
                log(f"{name}: SUBSCRIBE", "ok")

    repeat(name, lambda number: client.pipeline(transaction=False).sadd(name, number).publish("news", "").execute())
    repeat(f"{name}: SUBSCRIBE", listen)


def redis_vip():
    use_redis("redis-py", snippet("redis_py")["client"])


def jobs(count, stop_file):
    """Fill the queue, and then keep adding tasks until the file exists."""
    store = importlib.import_module("celery_tasks").store
    repeat("Celery", store.delay, lambda number: None if Path(stop_file).exists() else 0 if number < int(count) else INTERVAL_S / 2)


def sentinel(hosts, master):
    import redis  # noqa: PLC0415 - only this scenario needs it

    sentinels = redis.Sentinel([(host, 26379) for host in hosts.split(",")], password=os.environ.get("REDIS_PASSWORD"))
    use_redis("redis-py with Sentinel", sentinels.master_for(master))


if socket.gethostname() != "client":
    sys.exit("this program runs only on the lab's client")
{"postgres": postgres, "redis": redis_vip, "jobs": jobs, "sentinel": sentinel}[sys.argv[1]](*sys.argv[2:])
with contextlib.suppress(KeyboardInterrupt):
    threading.Event().wait()
