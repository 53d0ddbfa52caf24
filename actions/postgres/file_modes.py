"""Corrects the modes that Postgres and libpq reject. Kubernetes makes a whole volume group-writable when it applies `fsGroup`."""

from __future__ import annotations

import contextlib
import stat
from pathlib import Path

import structlog

from actions.base import ActionError
from actions.ownership import set_path_mode
from actions.postgres.instance import PostgresInstance
from actions.postgres.offline import read_setting
from agent.toolkit.threads import in_thread

log = structlog.get_logger()

REJECTED_FOR_DATA = stat.S_IWGRP | stat.S_IRWXO
REJECTED_FOR_SECRETS = stat.S_IRWXG | stat.S_IRWXO


async def correct_modes(instance: PostgresInstance) -> None:
    """Make the data directory and the TLS keys private, if they belong to the server's user. Postgres reports whatever is left."""
    await in_thread(_make_private, instance, instance.data_dir, REJECTED_FOR_DATA)
    keys = [instance.tls.get("sslkey", "")]
    with contextlib.suppress(ActionError):
        keys.append(await read_setting(instance, "ssl_key_file"))
    for key in filter(None, keys):
        await in_thread(_make_private, instance, instance.data_dir / key, REJECTED_FOR_SECRETS)


def _make_private(instance: PostgresInstance, path: Path, rejected: int) -> None:
    with contextlib.suppress(OSError, ActionError):
        status = path.stat()
        if status.st_mode & rejected and status.st_uid == instance.owner_uid:
            mode = status.st_mode & stat.S_IRWXU
            set_path_mode(path, status, mode)
            sentence = f"changed the mode of {path} from {stat.S_IMODE(status.st_mode):04o}, which Postgres rejects, to {mode:04o}"
            log.warning("postgres.mode_corrected", group=instance.group, path=str(path), sentence=sentence)
