"""Makes Redis load renewed TLS files, which it reads only at a start or when one of their settings is set."""

from __future__ import annotations

import asyncio
import contextlib

from actions.base import ActionError
from actions.redis.instance import RedisInstance
from actions.redis.session import RedisSession, connected
from agent.toolkit.reloading_files import FileSignature, signature_of
from agent.toolkit.threads import in_thread

TIMEOUT_S = 5.0
_CERTIFICATE = "tls-cert-file"


async def tls_files(session: RedisSession) -> dict[str, str]:
    """Return the file of each TLS setting that has one. It may be relative to the data directory. Raises ActionError."""
    reply = await session.execute("CONFIG", "GET", "tls-*-file")
    words = [str(word) for word in reply] if isinstance(reply, list) else []
    return {name: file for name, file in zip(words[::2], words[1::2], strict=False) if file}


class CertificateRenewal:
    """Watches the TLS files of one instance."""

    def __init__(self, instance: RedisInstance) -> None:
        self._instance = instance
        self._loaded: FileSignature | None = None

    async def reload_if_changed(self) -> None:
        """Have the files loaded at the first call and after each change. If they are unusable, Redis keeps its previous certificate."""
        if self._instance.local.tls is None:
            return
        with contextlib.suppress(ActionError, TimeoutError):
            async with asyncio.timeout(TIMEOUT_S), connected(self._instance.local) as session:
                files = await tls_files(session)
                paths = [self._instance.data_dir / file for _, file in sorted(files.items())]
                signature = await in_thread(signature_of, paths)
                if _CERTIFICATE in files and signature != self._loaded:
                    await session.execute("CONFIG", "SET", _CERTIFICATE, files[_CERTIFICATE])
                    self._loaded = signature
