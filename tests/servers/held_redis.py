"""Three Redis members with their adapters and holders, at addresses of their own in one network namespace. No agent runs."""

import asyncio
import contextlib
import os
import signal
import socket
import ssl
from collections.abc import AsyncIterator
from pathlib import Path

import trustme
import yaml

from actions.base import Guard
from actions.redis.process import find_server
from actions.redis.session import connected
from agent.configuration.group_spec import group_spec_of
from agent.configuration.loader import parse
from agent.decision.view import ServiceState
from agent.engines.redis.builder import redis_instance, redis_service
from agent.watchdog.process import kill_tree
from tests.polling import WAIT_LIMIT_S, eventually_async

ADDRESSES = {"a": "192.0.2.11", "b": "192.0.2.12", "c": "192.0.2.13"}
IPV6_ADDRESS = "2001:db8::11"
PORTS = {"a": 6401, "b": 6402, "c": 6403}
PLAIN_PORT = 6411
"""With TLS, the member `a` also listens here without it."""
PASSWORD = "pass word"
SILENCE_S = 0.6


async def _no_step(_):
    pass


GUARD = Guard(permit=lambda: None, step=_no_step)


class Member:
    def __init__(self, configuration, name):
        self.name = name
        self.configuration = configuration
        self.instance = redis_instance(configuration, "jobs", name)
        self.adapter = None
        self.start_adapter()

    def start_adapter(self):
        self.adapter = redis_service(self.configuration, "jobs", self.name)
        self.adapter.set_group(group_spec_of(self.configuration, "jobs"), None)

    async def ask(self, *words):
        """Run a command as the agent does, whose replies are not held."""
        async with asyncio.timeout(WAIT_LIMIT_S), connected(self.instance.local) as session:
            return await session.execute(*words)

    async def read(self):
        return await self.adapter.read(WAIT_LIMIT_S)

    def signal(self, number):
        os.kill(find_server(self.instance.data_dir).pid, number)

    @contextlib.contextmanager
    def frozen(self):
        self.signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.signal(signal.SIGCONT)

    async def wait_until_complete(self, standby):
        """Wait until the holder has seen that the standby has every write, and return the standby."""

        async def complete():
            view = await self.read()
            return next((r for r in view.replicas if r.name == standby and r.is_sync and view.state is ServiceState.PRIMARY), None)

        return await eventually_async(complete)


class Client:
    """An application's connection."""

    def __init__(self, reader, writer):
        self._reader = reader
        self.writer = writer

    def send(self, *commands):
        self.writer.write("".join(f"{command}\r\n" for command in commands).encode())

    async def line(self, timeout_s=WAIT_LIMIT_S):
        return (await asyncio.wait_for(self._reader.readline(), timeout_s)).decode().strip()

    async def ask(self, command):
        self.send(command)
        return await self.line()

    async def is_silent(self):
        try:
            await self.line(SILENCE_S)
        except TimeoutError:
            return True
        return False


class HeldRedis:
    """`a` is the primary, and its replies wait for `b`."""

    def __init__(self, program: Path, directory: Path, *, tls=False, uses_socket=False, group=None):
        self.tls_context = None
        self._clients = []
        (directory / "password").write_text(PASSWORD)
        (directory / "password").chmod(0o600)
        login = {"user": "default", "password_file": str(directory / "password")}
        section = {"bin_dir": str(program.parent), "control": program.name, "admin": login, "monitor": login, "replication": login}
        if tls:
            section["tls"] = self._write_certificates(directory)
        members = {name: self._prepare(directory, name, tls=tls, uses_socket=uses_socket) for name in ADDRESSES}
        tree = {
            "coordination": {"consul": {"url": "http://127.0.0.1:8500"}},
            "nodes": {name: {"address": address, "api": f"{address}:8480"} for name, address in ADDRESSES.items()},
            "groups": {"jobs": {"engine": "redis", "redis": section, "members": members, **(group or {})}},
        }
        self.configuration = parse(yaml.safe_dump(tree), "quorate.yaml", {})
        self.a, self.b, self.c = self.members = [Member(self.configuration, name) for name in ADDRESSES]

    def _write_certificates(self, directory):
        authority = trustme.CA()
        certificate = authority.issue_cert(*ADDRESSES.values())
        authority.cert_pem.write_to_path(directory / "ca.pem")
        certificate.private_key_and_cert_chain_pem.write_to_path(directory / "cert.pem")
        self.tls_context = ssl.create_default_context(cafile=directory / "ca.pem")
        certificate.configure_cert(self.tls_context)
        return {"ca": str(directory / "ca.pem"), "cert": str(directory / "cert.pem")}

    @staticmethod
    def _prepare(directory, name, *, tls, uses_socket):
        data_dir = directory / name
        data_dir.mkdir()
        lines = [
            f"bind {ADDRESSES[name]} 127.0.0.1 {IPV6_ADDRESS if name == 'a' else ''}",
            f"bind-source-addr {ADDRESSES[name]}",
            f'requirepass "{PASSWORD}"',
            f"unixsocket {directory / name}.sock",
            'save ""',
            "repl-diskless-sync-delay 0",
            f"port {(PLAIN_PORT if name == 'a' else 0) if tls else PORTS[name]}",
        ]
        if tls:
            files = (("ca-cert", "ca"), ("cert", "cert"), ("key", "cert"))
            lines += [f"tls-port {PORTS[name]}", "tls-replication yes", *(f"tls-{key}-file {directory / file}.pem" for key, file in files)]
        (directory / f"{name}.conf").write_text("\n".join(lines) + "\n")
        keys = {"port": PORTS[name], "data_dir": str(data_dir), "config_file": str(directory / f"{name}.conf")}
        return keys | ({"socket": f"{directory / name}.sock"} if uses_socket else {})

    async def _are_all_streaming(self):
        return sum(replica.streaming for replica in (await self.a.read()).replicas) == 2

    async def connect(self, host=ADDRESSES["a"], port=PORTS["a"], **options):
        client = Client(*await asyncio.wait_for(asyncio.open_connection(host, port, **options), WAIT_LIMIT_S))
        self._clients.append(client)
        assert await client.ask(f'AUTH "{PASSWORD}"') == "+OK"
        return client

    @contextlib.asynccontextmanager
    async def running(self, *, is_promoted=True) -> AsyncIterator[HeldRedis]:
        try:
            for member in self.members:
                await member.adapter.start(GUARD)
            if is_promoted:
                await self.a.adapter.promote(("b",), (), GUARD)
                for member in (self.b, self.c):
                    await member.adapter.follow("a", GUARD)
                await self.a.wait_until_complete("b")
                await eventually_async(self._are_all_streaming)
            yield self
        finally:
            for client in self._clients:
                client.writer.transport.abort()
            for member in self.members:
                kill_tree(str(member.instance.data_dir), os.geteuid(), WAIT_LIMIT_S)
                await member.read()
                await member.adapter.close()


def socket_from(address, port):
    """Return a socket that is bound to a port whose last connection may only just have ended."""
    bound = socket.socket()
    bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    bound.bind((address, port))
    return bound
