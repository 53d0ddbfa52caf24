"""The tour's application. `POST /orders/ID` stores an order in Postgres and in Redis, each through its VIP. It knows nothing of quorate."""

import queue
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import psycopg
import redis

PORT = 8000
POSTGRES = "host=192.0.2.100 dbname=shop user=shop connect_timeout=2"
REDIS = "192.0.2.101"
MAX_ATTEMPTS = 20


class Shop(ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("", PORT), Handler)
        self._password = Path("/etc/quorate/shop.password").read_text(encoding="ascii").strip()
        self._redis = redis.Redis(REDIS, password=Path("/etc/quorate/redis.password").read_text(encoding="ascii").strip())
        self._idle: queue.LifoQueue[psycopg.Connection] = queue.LifoQueue()

    def store(self, order: int) -> None:
        self._insert(order)
        self._redis.sadd("orders", order)

    def _insert(self, order: int) -> None:
        """Use an idle connection. One that a failover has closed is dropped, as a pool would do."""
        for _ in range(MAX_ATTEMPTS):
            try:
                connection = self._idle.get_nowait()
            except queue.Empty:
                connection = psycopg.connect(POSTGRES, password=self._password, autocommit=True)
            try:
                connection.execute("INSERT INTO orders VALUES (%s) ON CONFLICT DO NOTHING", (order,))
            except psycopg.Error:
                connection.close()
            else:
                self._idle.put(connection)
                return
        raise psycopg.OperationalError("no connection accepts the order")


class Handler(BaseHTTPRequestHandler):
    server: Shop

    def do_GET(self) -> None:
        """Answer the health checks. A failover must not fail them, or Traefik would take every instance out."""
        self._reply(HTTPStatus.OK)

    def do_POST(self) -> None:
        try:
            self.server.store(int(self.path.removeprefix("/orders/")))
        except psycopg.Error, redis.RedisError:
            self._reply(HTTPStatus.SERVICE_UNAVAILABLE)
        else:
            self._reply(HTTPStatus.OK)

    def _reply(self, status: HTTPStatus) -> None:
        self.send_response_only(status)
        self.send_header("Content-Length", "0")
        self.end_headers()


if __name__ == "__main__":
    Shop().serve_forever()
