"""Real Redis servers on loopback, for tests: alone, with a password, over TLS, as replicas of one another.

with RedisServer(binary) as master, RedisServer(binary, settings=replica_of(master)) as replica:
    master.start(); replica.start()
"""

import socket
from collections.abc import Mapping
from pathlib import Path

from agent.demo.throwaway_postgres import free_port
from tests.servers.one_process import OneProcess


class RedisServer(OneProcess):
    """A Redis instance in its own directory. `settings` are redis.conf directives. With `tls`, it listens only on a TLS port."""

    def __init__(self, binary: Path, *, password: str | None = None, tls: bool = False, settings: Mapping[str, str] | None = None) -> None:
        super().__init__("redis")
        self.port = free_port()
        self.password = password
        self.settings = {
            "bind": "127.0.0.1",
            "port": "0" if tls else str(self.port),
            "dir": str(self.directory),
            "unixsocket": str(self.directory / "redis.sock"),
            "save": '""',
            "appendonly": "no",
            "repl-diskless-sync-delay": "0",
            "loglevel": "notice",
            **({"tls-port": str(self.port)} if tls else {}),
            **({"requirepass": password, "masterauth": password} if password else {}),
            **(settings or {}),
        }
        self._binary = binary

    @property
    def socket(self) -> Path:
        return self.directory / "redis.sock"

    def start(self, *, wait: bool = True) -> None:
        """Start the server and wait until it sends any reply."""
        config = self.directory / "redis.conf"
        config.write_text("".join(f"{name} {value}\n" for name, value in self.settings.items()))
        self.run(self._binary, config)
        if wait:
            self.wait_for_startup(lambda: self.raw_reply("PING") is not None)

    def raw_reply(self, *command: str) -> str | None:
        """Send a command over the Unix socket and return the start of the raw reply, or None if there is none."""
        try:
            with socket.socket(socket.AF_UNIX) as connection:
                connection.settimeout(5)
                connection.connect(str(self.socket))
                if self.password:
                    connection.sendall(_encode_command(("AUTH", self.password)))
                    connection.recv(1024)
                connection.sendall(_encode_command(command))
                return connection.recv(65536).decode("utf-8", "replace")
        except OSError:
            return None

    def do(self, *command: str) -> str:
        """Like `raw_reply`, but raise AssertionError if there is no reply or it is an error."""
        reply = self.raw_reply(*command)
        assert reply is not None, "no answer"
        assert not reply.startswith("-"), reply
        return reply


def replica_of(master: RedisServer) -> dict[str, str]:
    """Return the settings of a replica of `master` that reconnects quickly."""
    return {"replicaof": f"127.0.0.1 {master.port}", "repl-timeout": "5"}


def _encode_command(command: tuple[str, ...]) -> bytes:
    parts = [f"${len(part.encode())}\r\n{part}\r\n" for part in command]
    return f"*{len(command)}\r\n{''.join(parts)}".encode()
