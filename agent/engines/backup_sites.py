"""Finds the site in which each backup repository of a group is stored, as far as its address reveals that."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from pathlib import Path
from urllib.parse import urlsplit

from agent.configuration.model import Configuration
from agent.configuration.references.remediation_references import node_aliases
from agent.toolkit.system.mounts import file_server
lazy from actions.postgres.pgbackrest_config import read_config
lazy from agent.engines.postgres.backups import stanza_of


def repository_sites(configuration: Configuration, group: str, node: str) -> dict[int, str | None]:
    """Return the site of each repository, or None if its host is not a node. Blocks, and raises OSError and ActionError."""
    backups = configuration.groups[group].backups
    assert backups is not None
    if backups.restic is not None:
        hosts = {number: restic_host(repository) for number, repository in enumerate(backups.restic.repositories, start=1)}
    else:
        hosts = _pgbackrest_hosts(configuration, group, node)
    aliases = node_aliases(configuration)
    sites = {}
    for number, host in hosts.items():
        found = {configuration.nodes[name].site for name in aliases if host and host.lower() in map(str.lower, aliases[name])}
        sites[number] = found.pop() if len(found) == 1 else None
    return sites


def restic_host(repository: str) -> str | None:
    if repository.startswith(("/", "local:")):
        return file_server(Path(repository.removeprefix("local:")))
    backend, _, location = repository.partition(":")
    if backend == "sftp" and not location.startswith("//"):
        location = location.partition(":")[0]
    return _host_of(location) if backend in ("sftp", "rest", "s3") else None


def pgbackrest_host(options: Mapping[str, str], number: int, directory: Path | None) -> str | None:
    if directory is not None:
        return file_server(directory)
    keys = {"s3": ("storage-host", "s3-endpoint"), "sftp": ("sftp-host",), "posix": ("host",)}.get(
        options.get(f"repo{number}-type", "posix"), ()
    )
    return next((_host_of(options[f"repo{number}-{key}"]) for key in keys if f"repo{number}-{key}" in options), None)


def _pgbackrest_hosts(configuration: Configuration, group: str, node: str) -> dict[int, str | None]:
    stanza = stanza_of(configuration, group, node)
    config = read_config(stanza.config, stanza.name)
    return {number: pgbackrest_host(config.options("backup"), number, config.directory(number)) for number in config.repository_numbers()}


def _host_of(address: str) -> str | None:
    with contextlib.suppress(ValueError):
        return urlsplit(address if "//" in address else f"//{address}").hostname
    return None
