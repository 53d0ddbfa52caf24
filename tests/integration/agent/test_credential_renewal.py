"""Tests that a running agent picks up renewed certificates, CAs and passwords without a restart or reload."""

import asyncio
import os
import shutil
import ssl
import sys
from pathlib import Path

import pytest
import trustme

from agent.demo.throwaway_postgres import free_port
from tests.integration.checks.test_redis import write_certificates
from tests.polling import eventually_async
from tests.servers.redis import RedisServer

pytestmark = pytest.mark.extended

ROOT = Path(__file__).parents[3]
CONFIG = """\
coordination: {{local: {{path: {folder}/store.db}}}}
state_dir: {folder}/state
api: {{tls: {{cert: {folder}/api.pem, key: {folder}/api.pem}}}}
nodes: {{pg1: {{api: "192.0.2.1:8480", listen: "127.0.0.1:{port}"}}}}
checks:
  cache: {{type: redis, url: "rediss://127.0.0.1:{redis}", ca: {folder}/ca.pem, password_file: {folder}/password}}
defaults: {{every: 200ms, rise: 1, fall: 1}}
"""


async def api_certificate(port: int) -> bytes:
    """Return the certificate that the agent presents to a new client, or b"" if it is not listening."""
    unverified_context = ssl.create_default_context()
    unverified_context.check_hostname = False
    unverified_context.verify_mode = ssl.CERT_NONE
    try:
        _, writer = await asyncio.open_connection("127.0.0.1", port, ssl=unverified_context)
    except ConnectionRefusedError:  # it does not listen yet
        return b""
    certificate = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
    writer.transport.abort()
    return bytes(certificate)


def renew_api_certificate(directory: Path) -> None:
    trustme.CA().issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(str(directory / "new.pem"))
    (directory / "new.pem").replace(directory / "api.pem")


async def test_renewed_certificates_and_passwords_take_effect_at_once(redis_binary: Path, tmp_path: Path) -> None:
    (tmp_path / "renewed").mkdir()
    server = RedisServer(redis_binary, tls=True, password="first", settings=write_certificates(tmp_path))
    api = free_port()
    (tmp_path / "quorate.yaml").write_text(CONFIG.format(folder=tmp_path, port=api, redis=server.port))
    (tmp_path / "password").write_text("first\n")
    renew_api_certificate(tmp_path)
    log = tmp_path / "agent.log"

    def is_logged(text: str, times: int) -> bool:
        return sum(text in line for line in log.read_text().splitlines()) >= times

    with server, log.open("wb") as output:
        server.start()
        environment = {key: value for key, value in os.environ.items() if not key.startswith("QUORATE_")}
        args = ("-m", "agent", "agent", "--config", str(tmp_path / "quorate.yaml"), "--node", "pg1")
        agent = await asyncio.create_subprocess_exec(sys.executable, *args, stdout=output, stderr=output, cwd=ROOT, env=environment)
        try:
            await eventually_async(lambda: is_logged("cache is healthy", 1), 60, "the check is healthy")
            certificate = await eventually_async(lambda: api_certificate(api), 60, "the API listens")
            renewed = write_certificates(tmp_path / "renewed")
            server.do("CONFIG", "SET", "requirepass", "second", *(text for pair in renewed.items() for text in pair))
            await eventually_async(lambda: is_logged("cache is unhealthy", 1), 60, "the check does not trust the new CA yet")
            (tmp_path / "password").write_text("second\n")
            shutil.copy(tmp_path / "renewed" / "ca.pem", tmp_path / "ca.pem")
            await eventually_async(lambda: is_logged("cache is healthy", 2), 60, "the check is healthy again")
            renew_api_certificate(tmp_path)
            assert await api_certificate(api) != certificate
            assert agent.returncode is None
        finally:
            if agent.returncode is None:
                agent.kill()
            await agent.wait()
    assert "Traceback" not in log.read_text()
