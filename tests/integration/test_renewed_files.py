"""Tests that a running agent picks up renewed certificates, CAs and passwords without a restart or reload."""

from __future__ import annotations

import asyncio
import os
import shutil
import ssl
import sys
from pathlib import Path

import trustme

from agent.demo.throwaway_postgres import free_port
from tests.integration.test_check_redis import certificates
from tests.polling import eventually_async
from tests.servers.redis import RedisServer

ROOT = Path(__file__).parents[2]
FILE = """\
coordination: {{local: {{path: {folder}/store.db}}}}
state_dir: {folder}/state
api: {{tls: {{cert: {folder}/api.pem, key: {folder}/api.pem}}}}
nodes: {{pg1: {{api: "192.0.2.1:8480", listen: "127.0.0.1:{port}"}}}}
checks:
  cache: {{type: redis, url: "rediss://127.0.0.1:{redis}", ca: {folder}/ca.pem, password_file: {folder}/password}}
defaults: {{every: 200ms, rise: 1, fall: 1}}
"""


async def shown_by_api(port: int) -> bytes:
    """Return the certificate that the agent presents to a new client, or b"" if it is not listening."""
    anybody = ssl.create_default_context()
    anybody.check_hostname = False
    anybody.verify_mode = ssl.CERT_NONE
    try:
        _, writer = await asyncio.open_connection("127.0.0.1", port, ssl=anybody)
    except ConnectionRefusedError:  # it does not listen yet
        return b""
    shown = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
    writer.transport.abort()
    return bytes(shown)


def renew_api(folder: Path) -> None:
    trustme.CA().issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(str(folder / "new.pem"))
    (folder / "new.pem").replace(folder / "api.pem")


async def test_what_is_renewed_is_taken_at_once(redis_binary: Path, tmp_path: Path) -> None:
    (tmp_path / "renewed").mkdir()
    server = RedisServer(redis_binary, tls=True, password="first", settings=certificates(tmp_path))
    api = free_port()
    (tmp_path / "quorate.yaml").write_text(FILE.format(folder=tmp_path, port=api, redis=server.port), encoding="utf-8")
    (tmp_path / "password").write_text("first\n", encoding="utf-8")
    renew_api(tmp_path)
    log = tmp_path / "agent.log"

    def says(word: str, times: int) -> bool:
        return sum(word in line for line in log.read_text(encoding="utf-8").splitlines()) >= times

    with server, log.open("wb") as output:
        server.start()
        plain = {key: value for key, value in os.environ.items() if not key.startswith("QUORATE_")}
        words = ("-m", "agent", "agent", "--config", str(tmp_path / "quorate.yaml"), "--node", "pg1")
        agent = await asyncio.create_subprocess_exec(sys.executable, *words, stdout=output, stderr=output, cwd=ROOT, env=plain)
        try:
            await eventually_async(lambda: says("cache is healthy", 1), 60, "the check is healthy")
            shown = await eventually_async(lambda: shown_by_api(api), 60, "the API listens")
            renewed = certificates(tmp_path / "renewed")
            server.do("CONFIG", "SET", "requirepass", "second", *(word for pair in renewed.items() for word in pair))
            await eventually_async(lambda: says("cache is unhealthy", 1), 60, "the check does not trust the new CA yet")
            (tmp_path / "password").write_text("second\n", encoding="utf-8")
            shutil.copy(tmp_path / "renewed" / "ca.pem", tmp_path / "ca.pem")
            await eventually_async(lambda: says("cache is healthy", 2), 60, "the check is healthy again")
            renew_api(tmp_path)
            assert await shown_by_api(api) != shown
            assert agent.returncode is None
        finally:
            if agent.returncode is None:
                agent.kill()
            await agent.wait()
    assert "Traceback" not in log.read_text(encoding="utf-8")
