"""Makes Postgres load renewed TLS files, which it reads only at a start or reload."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from pathlib import Path

import psycopg

from actions.postgres.instance import PostgresInstance
from actions.postgres.process import request_reload
from actions.postgres.session import PostgresSession, error_summary
from agent.toolkit.reloading_files import FileSignature, signature_of
from agent.toolkit.security.tls import Tls, TlsError
from agent.toolkit.threads import in_thread

_SETTINGS = ("ssl_cert_file", "ssl_key_file", "ssl_ca_file", "ssl_crl_file")
_FILES = "SELECT name, current_setting(name) FROM unnest(%s::text[]) AS name WHERE current_setting('ssl')::bool"


async def tls_files(instance: PostgresInstance, session: PostgresSession) -> dict[str, Path]:
    """Return the file of each TLS setting that is in use."""
    return {str(name): instance.data_dir / file for name, file in await session.rows(_FILES, (list(_SETTINGS),)) if file}


async def unreadable_tls_file(settings: Iterable[str], session: PostgresSession) -> str:
    """Return why the server cannot open the file of one of these settings, or "". It tries itself, since the agent may be another user."""
    for name in settings:
        try:
            await session.rows("SELECT pg_read_binary_file(current_setting(%s), 0, 0)", (name,))
        except (psycopg.errors.UndefinedFile, psycopg.errors.InsufficientPrivilege) as error:
            return error_summary(error)
    return ""


async def unusable_certificate(instance: PostgresInstance, session: PostgresSession) -> str:
    """Return why a running server could not load its certificate and key if it were restarted, or "". An encrypted key is not tested."""
    files = await tls_files(instance, session)
    if problem := await unreadable_tls_file(files, session):
        return problem
    if not files or (await session.rows("SHOW ssl_passphrase_command"))[0][0]:
        return ""
    try:
        await in_thread(Tls(verify=False, cert=files.get("ssl_cert_file"), key=files.get("ssl_key_file")).load)
    except TlsError as error:
        return str(error)
    return ""


class CertificateRenewal:
    """Watches the TLS files of one instance."""

    def __init__(self, instance: PostgresInstance) -> None:
        self._instance = instance
        self._seen: FileSignature | None = None

    async def reload_if_changed(self, session: PostgresSession) -> None:
        """Reload once for each change, also if it was made before the agent started. Raises the errors of `PostgresSession.rows`.

        Postgres keeps its previous certificate if the files are unusable.
        """
        files = tuple((await tls_files(self._instance, session)).values())
        if not files:
            return
        signature, changed_wall_s = await in_thread(lambda: (signature_of(files), _last_change_wall_s(files)))
        if self._seen is None:
            is_due = (await session.rows("SELECT pg_conf_load_time() < to_timestamp(%s)", (changed_wall_s,)))[0][0]
        else:
            is_due = signature != self._seen
        if is_due:
            await in_thread(request_reload, self._instance.data_dir)
        self._seen = signature


def _last_change_wall_s(files: Iterable[Path]) -> float:
    changes = [0.0]
    for file in files:
        with contextlib.suppress(OSError):
            changes += [file.stat().st_ctime, file.lstat().st_ctime]
    return max(changes)
