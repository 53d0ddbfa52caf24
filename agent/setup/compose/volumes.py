"""Finds the volumes of a Compose project's Postgres, and those of its failover group."""

from __future__ import annotations

from pathlib import PurePosixPath

from agent.setup.compose.command import run_docker
from agent.setup.compose.group import Adoption
from agent.setup.compose.project import Mount, Project, Service, mapping
from agent.toolkit.errors import ConfigurationError


def data_mount(service: Service, data_dir: str) -> Mount | None:
    """Return the named volume or bind mount that holds the data directory."""
    mounts = [mount for mount in service.mounts if PurePosixPath(data_dir).is_relative_to(mount.target)]
    mount = max(mounts, key=lambda mount: len(mount.target.parts), default=None)
    return mount if mount is not None and mount.source else None


def original_mount(project: Project, adoption: Adoption) -> Mount:
    """Return the mount with the first member's data. Raises ConfigurationError."""
    original = project.services.get(adoption.service)
    mount = None if original is None else data_mount(original, adoption.original_data_dir)
    if mount is None:
        raise ConfigurationError((f"{project.files.main}: the service {adoption.service} and its volume must stay in the file",))
    return mount


def is_ordinary_volume(project: Project, mount: Mount) -> bool:
    """Return whether the mount is on Docker's own file system, and `docker compose down -v` deletes it."""
    volume = mapping(project.volumes.get(mount.source))
    return not mount.is_bind and not volume.get("driver_opts") and not volume.get("external") and volume.get("driver") in (None, "local")


def lasting_volumes(project: Project, adoption: Adoption) -> tuple[str, ...]:
    """Return the group's volumes that must survive `down -v` because the original data does. The second member may have newer rows."""
    return () if is_ordinary_volume(project, original_mount(project, adoption)) else adoption.state_volumes


def create_lasting_volumes(project: Project, adoption: Adoption) -> None:
    for name in lasting_volumes(project, adoption):
        run_docker("volume", "create", f"{project.name}_{name}")


def existing_volumes(project: Project, adoption: Adoption) -> list[str]:
    """Return Docker's names of those volumes of the group that exist."""
    existing = set(run_docker("volume", "ls", "--quiet").split())
    return [name for volume in adoption.volumes if (name := f"{project.name}_{volume}") in existing]


def docker_source(project: Project, mount: Mount) -> str:
    """Return the source of a mount as `docker run` needs it."""
    return (
        mount.source if mount.is_bind else str(mapping(project.volumes.get(mount.source)).get("name") or f"{project.name}_{mount.source}")
    )
