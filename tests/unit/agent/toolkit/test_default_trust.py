from __future__ import annotations

from pathlib import Path

import aiohttp
import pytest

from agent.toolkit.default_trust import defer_default_contexts
from agent.toolkit.http_session import open_session
from tests.integration.test_check_http import authority, serving


async def test_the_system_certificates_are_loaded_on_first_use_and_verified(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("_SSL_CONTEXT_VERIFIED", "_SSL_CONTEXT_UNVERIFIED"):
        monkeypatch.setattr(aiohttp.connector, name, None)
    defer_default_contexts()
    ca, trusted = authority(tmp_path)
    _, untrusted = authority(tmp_path, "other.pem")
    monkeypatch.setenv("SSL_CERT_FILE", str(ca))
    async with serving(trusted) as good, serving(untrusted) as bad, open_session() as session:
        async with session.get(f"{good}/well") as response:
            assert response.status == 200
        with pytest.raises(aiohttp.ClientConnectorCertificateError, match="unable to get local issuer"):
            await session.get(f"{bad}/well")
        with pytest.raises(aiohttp.ClientConnectorCertificateError, match="not valid for"):
            await session.get(f"{good}/well", server_hostname="other.example.test")
        async with session.get(f"{bad}/well", ssl=False) as response:  # as a plugin may ask
            assert response.status == 200
