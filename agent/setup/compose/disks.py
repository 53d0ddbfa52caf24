"""Adds a check for each file system on which a database of a Compose project keeps its data."""

from __future__ import annotations

from pathlib import PurePosixPath

from agent.setup.compose.databases import is_postgres, is_redis
from agent.setup.compose.draft import StackDraft
from agent.setup.compose.override import STATE_DIR
from agent.setup.compose.project import Mount, Project, Service, mapping

OTHER_DATABASES = ("mysql", "mariadb", "percona", "mongo")
DATA_DIRS = ("/var/lib/postgresql", "/home/postgres/pgdata", "/var/lib/mysql", "/bitnami", "/data")


def add_disk_checks(draft: StackDraft, project: Project, service: Service) -> None:
    """Add a check for each of a database's file systems that has none yet.

    Ordinary volumes share Docker's own file system, so the sidecar's volume stands for them, and it gets no access to the data.
    """
    is_database = is_postgres(service) or service.image_name in OTHER_DATABASES
    if not is_database and not is_redis(service):
        return
    mounts = [mount for mount in service.mounts if _holds_data(service, mount)]
    for source in [_separate_source(project, mount) for mount in mounts] or ([""] if is_database else []):
        path = draft.mount(source, service) if source else STATE_DIR
        if not any(check.get("path") == path for check in draft.checks.values()):
            draft.add(f"{service.name}-disk" if source else "docker-disk", {"type": "storage", "path": path, "every": "1m"})


def _holds_data(service: Service, mount: Mount) -> bool:
    data_dirs = (*DATA_DIRS, *filter(None, [service.environment.get("PGDATA")]))
    is_related = any(mount.target.is_relative_to(path) or PurePosixPath(path).is_relative_to(mount.target) for path in data_dirs)
    return is_related and not mount.target.suffix


def _separate_source(project: Project, mount: Mount) -> str:
    """Return the source of a mount that may be on a file system of its own, or "" for an ordinary volume."""
    volume = mapping(project.volumes.get(mount.source))
    is_ordinary = (
        not mount.is_bind and not volume.get("driver_opts") and not volume.get("external") and volume.get("driver") in (None, "local")
    )
    return "" if is_ordinary else mount.source
