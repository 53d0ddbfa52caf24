"""The secret and TLS files that an agent loads when it starts, and again whenever they change. Loading them blocks."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from enum import Enum, auto
from functools import partial
from pathlib import Path

from agent.configuration.engine_section import instance_of
from agent.configuration.group_spec import coordinator_sites
from agent.configuration.model import Configuration, Group
from agent.configuration.sections.instances import Postgres, Redis
from agent.configuration.tokens import load_tokens
from agent.coordination.peers.keys import load_peer_keys
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.security.secrets import read_secret
from agent.toolkit.security.tls import Tls, server_context


class Need(Enum):
    """What an agent lacks if it cannot load a file when it starts."""

    START = auto()
    """It does not start."""
    API = auto()
    TOKENS = auto()
    PEERS = auto()


@dataclass(frozen=True, slots=True)
class StartFile:
    """The file or files of one configuration key. `load` raises ConfigurationError."""

    key: str
    paths: tuple[Path, ...]
    load: Callable[[], object]
    need: Need = Need.START

    def problem(self) -> str:
        """Load the current contents, and return why they are unusable, or an empty string."""
        try:
            self.load()
        except ConfigurationError as error:
            return error.problems[0]
        return ""


def start_files(configuration: Configuration, node: str) -> tuple[StartFile, ...]:
    """Return the files of `node`. One that several keys name is returned once, with the first key."""
    files = [*_api_files(configuration), *_coordinator_files(configuration)]
    for name, group in configuration.groups.items():
        if node in group.members or node in group.witnesses:
            files += _group_files(f"groups.{name}.{group.engine}", group, node)
    distinct: dict[object, StartFile] = {}
    for file in files:
        distinct.setdefault((file.paths, file.need), file)
    return tuple(distinct.values())


def unusable_start_files(configuration: Configuration, node: str) -> tuple[str, ...]:
    """Return a message for each file that a starting agent could not load."""
    return tuple(f"{file.key}: {problem}" for file in start_files(configuration, node) if (problem := file.problem()))


def _api_files(configuration: Configuration) -> Iterator[StartFile]:
    api = configuration.api
    if api.tls is not None:
        paths = _paths(api.tls.cert, api.tls.key, api.tls.client_ca)
        yield StartFile("api.tls", paths, partial(server_context, api.tls.cert, api.tls.key, api.tls.client_ca), Need.API)
    if api.tokens_file is not None:
        yield StartFile("api.tokens_file", (api.tokens_file,), partial(load_tokens, api.tokens_file), Need.TOKENS)
    if api.peer_key_file is not None:
        yield StartFile("api.peer_key_file", (api.peer_key_file,), partial(load_peer_keys, api.peer_key_file), Need.PEERS)


def _coordinator_files(configuration: Configuration) -> Iterator[StartFile]:
    if (cluster := configuration.coordination.cluster) is None:
        return
    for site in coordinator_sites(configuration) or (None,):
        connection = cluster.in_site(site)
        key = f"coordination.{cluster.kind}" if site is None else f"coordination.{cluster.kind}.sites.{site}"
        _, file_key = cluster.secret_keys
        if (file := getattr(connection, file_key)) is not None:
            yield StartFile(f"{key}.{file_key}", (file,), partial(read_secret, file, trim=True))
        if any(url.startswith("https:") for url in connection.urls):
            yield from _tls_files(key, connection.client_tls)


def _group_files(section: str, group: Group, node: str) -> Iterator[StartFile]:
    """Yield the files for this node's own server, and those with which it probes the others."""
    for member in sorted(group.members, key=lambda name: name != node):
        instance = instance_of(group, member)
        if not isinstance(instance, Postgres | Redis):
            return
        logins = {"monitor": instance.monitor}
        if member == node:
            logins |= {"admin": instance.admin, "replication": instance.replication}
        if member == node and isinstance(instance, Postgres) and instance.rewind is not None:
            logins["rewind"] = instance.rewind
        suffix = "" if member == node else f" of {member}"
        for role, login in logins.items():
            if login.password is None and login.password_file is not None:
                key = f"{section}.{role}.password_file{suffix}"
                yield StartFile(key, (login.password_file,), partial(read_secret, login.password_file))
        if isinstance(instance, Redis) and instance.tls is not None:
            yield from _tls_files(f"{section}.tls{suffix}", instance.tls.client_tls)


def _tls_files(key: str, tls: Tls) -> Iterator[StartFile]:
    if paths := _paths(tls.ca, tls.cert, tls.key):
        yield StartFile(key, paths, tls.load)


def _paths(*files: object) -> tuple[Path, ...]:
    return tuple(file for file in files if isinstance(file, Path))
