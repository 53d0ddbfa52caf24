"""Prometheus's exporters, which quorate's checks are compared with, and a client that scrapes them as Prometheus does."""

import asyncio
import itertools
import time
from collections.abc import Sequence
from pathlib import Path
from urllib.parse import urlencode

import aiohttp
import yaml

from agent.demo.supervisor import Program, Supervisor
from agent.demo.throwaway_postgres import free_port
from agent.monitoring.worker.pool import PARALLEL
from agent.toolkit.clients.http_session import open_session
from tests.install import debian
from tests.install.parts import Part, find_program


def _part(name: str, package: str) -> Part:
    return Part(
        name=name,
        purpose="compare the cost of checks",
        hint=f"put {package} on PATH",
        find=lambda: find_program(package),
        obtain=lambda _: debian.unpack((package,), (f"usr/bin/{package}",)),
        cost=f"unpacking {package} into the cache (a few seconds)",
    )


BLACKBOX = _part("blackbox_exporter", "prometheus-blackbox-exporter")
POSTGRES_EXPORTER = _part("postgres_exporter", "prometheus-postgres-exporter")
MODULES = {
    "http_2xx": {"prober": "http", "http": {"preferred_ip_protocol": "ip4", "follow_redirects": False}},
    "tcp_connect": {"prober": "tcp", "tcp": {"preferred_ip_protocol": "ip4"}},
}


def start_blackbox(supervisor: Supervisor, directory: Path, name: str) -> str:
    """Start blackbox_exporter as the program `name`, and return its address."""
    address = f"127.0.0.1:{free_port()}"
    config = directory / f"{name}.yaml"
    config.write_text(yaml.safe_dump({"modules": MODULES}))
    command = [str(BLACKBOX.find()), f"--config.file={config}", f"--web.listen-address={address}"]
    supervisor.start(Program(name, command, directory / f"{name}.log"))
    return address


def start_postgres_exporter(supervisor: Supervisor, directory: Path, name: str, dsn: str) -> str:
    """Start postgres_exporter as the program `name`, and return its address."""
    address = f"127.0.0.1:{free_port()}"
    command = [str(POSTGRES_EXPORTER.find()), f"--web.listen-address={address}"]
    supervisor.start(Program(name, command, directory / f"{name}.log", {"DATA_SOURCE_NAME": dsn}))
    return address


async def is_listening(address: str) -> bool:
    try:
        async with open_session() as session, session.get(f"http://{address}/") as response:
            return response.ok
    except aiohttp.ClientError:
        return False


async def scrape(urls: Sequence[str], every_s: int, *, in_batches: bool = False) -> None:
    """Request each URL once per interval until cancelled.

    With `in_batches`, requests start on whole seconds, as in quorate. Otherwise they are evenly spaced, as in Prometheus.
    """

    async def repeat(url: str, offset_s: float) -> None:
        for due_s in itertools.count(began_s + (int(offset_s) if in_batches else offset_s), every_s):
            await asyncio.sleep(due_s - time.monotonic())
            async with session.get(url) as response:
                body = await response.read()
            assert b"\nprobe_success 1\n" in body or b"\npg_up 1\n" in body, f"{url}: the probe failed"

    began_s = time.monotonic()
    async with open_session(max_connections=PARALLEL) as session, asyncio.TaskGroup() as tasks:
        for number, url in enumerate(urls):
            tasks.create_task(repeat(url, every_s * number / len(urls)))


def probe_url(blackbox: str, module: str, target: str) -> str:
    """Return the URL with which the blackbox_exporter at this address probes `target`."""
    return f"http://{blackbox}/probe?{urlencode({'module': module, 'target': target})}"
