"""Assembles the first configuration from other tools' files or the local server, then the operator's options, then defaults."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from agent.configuration.document import UnreadableDocument, read_document
from agent.configuration.loader import lines_of, read_text
from agent.setup import defaults, here, sources
from agent.setup.draft import Draft, below, listed
from agent.setup.reading import SECRETS_FOLDER, Keys, Remark, Value, host_and_port, name_of, node_at
from agent.setup.redis_here import RunningRedis, read_redis, running_redis
from agent.toolkit.errors import ConfigurationError, UsageError

Server = here.RunningPostgres | RunningRedis
_GROUP: Keys = {"members": {"*": {}}, "postgres": {login: {} for login in defaults.LOGINS}, "redis": {}, "sentinel": {}, "service": {}}
SECTIONS: Mapping[str, Any] = {"coordination": {"*": {}}, "nodes": {"*": {}}, "checks": {}, "groups": {"*": _GROUP}}
"""What is added to, and so has to hold keys. All else in the answers is judged with the whole file."""
NAME_MORE = "add the others with --member NAME=ADDRESS, --from or --answers"


@dataclass(frozen=True, slots=True)
class InitOptions:
    """The command-line options of `quorate init`. `members` and `witnesses` are NAME=ADDRESS pairs."""

    node: str
    address: str | None = None
    data_dir: Path | None = None
    port: int | None = None
    sources: tuple[Path, ...] = ()
    answers: Path | None = None
    members: tuple[str, ...] = ()
    witnesses: tuple[str, ...] = ()
    consul: tuple[str, ...] = ()
    vip: str | None = None


def found(wishes: InitOptions) -> tuple[Draft, Server | None]:
    """What files say, or else the server that runs here; and that server, if it is the group's. Raises ConfigurationError or NotHere."""
    draft = Draft()
    for path in wishes.sources:
        draft.take(sources.read(path, wishes.node, wishes.address), str(path))
    draft.join_addresses()
    said: Keys = {"files": draft.keys, "answers": {} if wishes.answers is None else _answers(wishes.answers)}
    engines = [*_values(said, "engine")]
    if not engines:
        server = _the_one(wishes)
        if isinstance(server, RunningRedis):
            draft.take(read_redis(server, wishes.node, wishes.address), "the running Redis")
        else:
            draft.take(here.read_postgres(server, wishes.node, wishes.address), "the running Postgres")
        return draft, server
    named = {Path(str(place)).resolve() for place in ([wishes.data_dir] if wishes.data_dir else _values(said, "data_dir"))}
    beside = next((each for each in here.running_postgres() if each.data_dir in named), None) if "postgres" in engines else None
    if beside is not None:
        beside = replace(beside, password=draft.secrets.get("admin.password"))
        _add_places(draft, beside)
    return draft, beside


def _the_one(wishes: InitOptions) -> Server:
    """Postgres comes before Redis, and a Sentinel before the servers that it fails over."""
    postgres = [each for each in here.running_postgres() if wishes.data_dir is None or each.data_dir == wishes.data_dir.resolve()]
    redis = running_redis() if wishes.data_dir is None else ()
    kinds: tuple[Sequence[Server], ...] = (postgres, [each for each in redis if each.is_sentinel], redis)
    for kind in kinds:
        servers = [each for each in kind if wishes.port in (None, each.port)]
        if len(servers) > 1:
            raise here.NotHere(
                f"several servers are running on this host (ports {', '.join(str(each.port) for each in servers)}); select one with --port"
            )
        if servers:
            return servers[0]
    where = (f" in {wishes.data_dir}" if wishes.data_dir else "") + (f" on port {wishes.port}" if wishes.port else "")
    todo = "Start the primary, run this command as root, or describe the setup with --from or --answers"
    raise here.NotHere(f"found no running Postgres, Redis or Sentinel{where} that this user can inspect. {todo}")


def _add_places(draft: Draft, server: here.RunningPostgres) -> None:
    """What the files leave out, the server knows: repmgr.conf says nothing of a configuration in /etc."""
    for name, group in draft.groups().items():
        if group["engine"] == "postgres":
            try:
                group["postgres"] = {**here.places_of(server), **below(group, "postgres")}
            except here.NotHere as error:
                draft.remarks.append(
                    (name, Remark("config_file and socket_dir", f"check these values, which could not be detected because {error}"))
                )


def complete(draft: Draft, wishes: InitOptions, folder: Path) -> None:
    """Add what a person says, which holds against all else, and the defaults. `folder`: where secrets are, and will be.

    Raises ConfigurationError or UsageError.
    """
    _add_nodes(draft, wishes)
    if wishes.consul:
        urls: list[Value] = [url if "://" in url else f"http://{url}" for url in wishes.consul]
        overlay(draft.keys, {"coordination": {"consul": {"url": urls[0] if len(urls) == 1 else urls}}})
    if wishes.vip is not None:
        for group in draft.groups().values():
            group["follows_leader"] = [*listed(group, "follows_leader"), {"vip": {"address": wishes.vip}}]
    if wishes.answers is not None:
        overlay(draft.keys, _answers(wishes.answers))
    for name, group in draft.groups().items():
        if "engine" not in group or not group.get("members"):
            others = ", ".join(other for other in draft.groups() if other != name) or "none"
            raise ConfigurationError(
                (f"{wishes.answers}: groups.{name}: a new group needs `engine` and `members` (existing groups: {others})",)
            )
        if len(members := below(group, "members")) == 1:
            draft.remarks.append(
                (name, Remark("members", f"{next(iter(members))} is the only member, so failover is not possible; {NAME_MORE}"))
            )
    draft.say_once()
    defaults.add(draft, folder)
    draft.keys = _with_secrets_in(draft.keys, {f"{SECRETS_FOLDER}/{name}": f"{folder}/{name}" for name in draft.secrets})


def _add_nodes(draft: Draft, wishes: InitOptions) -> None:
    """The hosts that a person names, by the names that they get here."""
    for option, pairs in (("--member", wishes.members), ("--witness", wishes.witnesses)):
        for name, host in (_pair(option, each) for each in pairs):
            if len(draft.groups()) != 1:
                raise UsageError(
                    f"{option} requires exactly one group, but there are {len(draft.groups())}; assign {name} to a group in --answers"
                )
            draft.call(host, name)
            draft.nodes()[name] = node_at(host)
            (group,) = draft.groups().values()
            members = below(group, "members")
            if option == "--witness":
                group["witnesses"] = [*(each for each in listed(group, "witnesses") if each != name), name]
            elif name not in members:
                members[name] = dict(next(iter(members.values()), {}))  # its data is where the first one's is


def overlay(keys: Keys, other: Mapping[str, Value]) -> None:
    """Put `other` over it: what it says holds."""
    for key, value in other.items():
        before = keys.get(key)
        if isinstance(value, dict) and isinstance(before, dict):
            overlay(before, value)
        else:
            keys[key] = value


def _with_secrets_in(value: Keys, moved: Mapping[str, str]) -> Keys:
    """The paths of secrets as they will be."""

    def anew(each: Value) -> Value:
        if isinstance(each, dict):
            return {key: anew(below) for key, below in each.items()}
        if isinstance(each, list):
            return [anew(below) for below in each]
        return moved.get(each, each) if isinstance(each, str) else each

    return {key: anew(each) for key, each in value.items()}


def _answers(path: Path) -> Keys:
    try:
        document = read_document(read_text(path), os.environ)
    except UnreadableDocument as error:
        raise ConfigurationError((f"{path}:{error.line}: {error.sentence}",)) from None
    if document.problems:
        raise ConfigurationError(lines_of(str(path), document, document.problems))
    if (place := next(_no_sections(document.values, SECTIONS), None)) is not None:
        raise ConfigurationError((f"{path}: {place or 'the file'}: expected keys and values, as in quorate.yaml",))
    return document.values  # type: ignore[return-value]  # a tree of texts, numbers, lists and mappings


def _no_sections(value: object, shape: Mapping[str, Any], place: str = "") -> Iterator[str]:
    if not isinstance(value, dict):
        yield place
        return
    for key, each in value.items():
        if (inner := shape.get(key, shape.get("*"))) is not None:
            yield from _no_sections(each, inner, f"{place}.{key}".lstrip("."))


def _pair(option: str, text: str) -> tuple[str, str]:
    name, sign, host = text.partition("=")
    if not sign or not host or name_of(name) != name:
        raise UsageError(f"{option} {text}: expected NAME=ADDRESS, such as pg2=192.0.2.12")
    return name, host_and_port(host, 0)[0]


def _values(keys: Value, name: str) -> Iterable[Value]:
    """Everything that stands under this name, at any depth."""
    if isinstance(keys, dict):
        for key, value in keys.items():
            yield from [value] if key == name else _values(value, name)
