"""Adds a check for each file system on which a database of a Compose project keeps its data."""

from __future__ import annotations

from pathlib import PurePosixPath

from agent.setup.compose.databases import is_postgres, is_redis
from agent.setup.compose.draft import StackDraft
from agent.setup.compose.override import STATE_DIR
from agent.setup.compose.project import Mount, Project, Service
from agent.setup.compose.volumes import is_ordinary_volume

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
    for source in ["" if is_ordinary_volume(project, mount) else mount.source for mount in mounts] or ([""] if is_database else []):
        path = draft.mount(source, service) if source else STATE_DIR
        if not any(check.get("path") == path for check in draft.checks.values()):
            draft.add(f"{service.name}-disk" if source else "docker-disk", {"type": "storage", "path": path, "every": "1m"})


def _holds_data(service: Service, mount: Mount) -> bool:
    data_dirs = (*DATA_DIRS, *filter(None, [service.environment.get("PGDATA")]))
    is_related = any(mount.target.is_relative_to(path) or PurePosixPath(path).is_relative_to(mount.target) for path in data_dirs)
    return is_related and not mount.target.suffix
