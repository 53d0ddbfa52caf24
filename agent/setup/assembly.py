"""Assembles the first configuration from other tools' files or the local server, then the operator's options, then defaults."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from agent.configuration.document import UnreadableDocument, read_document
from agent.configuration.loader import lines_of, read_text
from agent.setup import catalogue, defaults, here, neighbours, sources
from agent.setup.draft import CANDIDACY, Draft, below, listed
from agent.setup.reading import SECRETS_FOLDER, WILDCARDS, Keys, Remark, ThisHost, Value, host_and_port, name_of
from agent.setup.redis_here import RunningRedis, read_redis, running_redis
from agent.toolkit.errors import ConfigurationError, UsageError

Server = here.RunningPostgres | RunningRedis
_GROUP: Keys = {"members": {"*": {}}, "postgres": {login: {} for login in defaults.LOGINS}, "redis": {}, "sentinel": {}, "service": {}}
SECTIONS: Mapping[str, Any] = {"coordination": {"*": {}}, "nodes": {"*": {}}, "checks": {}, "groups": {"*": _GROUP}}
"""The sections of the answers that this module extends, and that must therefore be mappings. The rest is validated with the file."""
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
    """Build a draft from the source files, or else from the local server. Return it with that server, if the server is a member.

    Raises ConfigurationError or ServerUnavailable.
    """
    draft = Draft()
    host = ThisHost(wishes.node, None if wishes.address is None else _host("--address", wishes.address))
    for path in wishes.sources:
        readings = sources.read(path, host)
        if any(draft.has_group_of(reading) for reading in readings.values()):  # only a group's first file is this host's
            readings = sources.read(path, replace(host, is_source=False))
        for source, reading in readings.items():
            draft.take(reading, source)
    draft.settle()
    said: Keys = {"files": draft.keys, "answers": {} if wishes.answers is None else _answers(wishes.answers)}
    engines = [*_values(said, "engine")]
    if not engines:
        server = _the_one(wishes)
        if isinstance(server, RunningRedis):
            draft.take(read_redis(server, host.name, host.address), "the running Redis")
        else:
            draft.take(here.read_postgres(server, host.name, host.address), "the running Postgres")
        if wishes.port is None and wishes.data_dir is None:
            neighbours.add(draft, host.name, server.port)
        return draft, server
    data_dirs = [wishes.data_dir] if wishes.data_dir else _values(said, "data_dir")
    named = {Path(os.path.realpath(str(place))) for place in data_dirs}
    beside = next((each for each in here.running_postgres() if each.data_dir in named), None) if "postgres" in engines else None
    if beside is not None:
        beside = replace(beside, password=draft.secrets.get("admin.password"))
        _add_server(draft, beside)
    return draft, beside


def _the_one(wishes: InitOptions) -> Server:
    """Return the local server to configure. Postgres has precedence over Redis, and a Sentinel over the servers that it monitors."""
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


def _add_server(draft: Draft, server: here.RunningPostgres) -> None:
    """Add what the files omit and the running server knows: its paths, and whether it replicates synchronously."""
    for name, group in list(draft.groups().items()):
        if group["engine"] != "postgres":
            continue
        section = below(group, "postgres")
        members = [
            member
            for member in below(group, "members").values()
            if Path(os.path.realpath(str(member.get("data_dir") or section.get("data_dir") or server.data_dir))) == server.data_dir
        ]
        try:
            places = here.places_of(server)
            replication = here.read_replication(server, name)
        except here.NotHere as error:
            draft.remarks.append(
                (name, Remark("config_file and socket_dir", f"check these values, which could not be detected because {error}"))
            )
            continue
        for member in members:
            member.update({key: value for key, value in places.items() if key not in member})
        if members and group.get("durability") != "sync":
            draft.take(replication, "the running Postgres")


def complete(draft: Draft, wishes: InitOptions, folder: Path) -> None:
    """Add the options and answers, which override the sources, and then the defaults. Raises ConfigurationError or UsageError."""
    imported = [*draft.groups()]
    _add_nodes(draft, wishes)
    if wishes.consul:
        urls: list[Value] = [url if "://" in url else f"http://{url}" for url in wishes.consul]
        overlay(draft.keys, {"coordination": {"consul": {"url": urls[0] if len(urls) == 1 else urls}}})
    if wishes.vip is not None:
        for group in draft.groups().values():
            group["follows_leader"] = [*listed(group, "follows_leader"), {"vip": {"address": wishes.vip}}]
    if wishes.answers is not None:
        _apply_answers(draft, _answers(wishes.answers))
    for name, group in draft.groups().items():
        if "engine" not in group or not group.get("members"):
            others = ", ".join(other for other in draft.groups() if other != name) or "none"
            raise ConfigurationError(
                (f"{wishes.answers}: groups.{name}: a new group needs `engine` and `members` (existing groups: {others})",)
            )
        members = below(group, "members")
        if len(members) == 1:
            effect = "clients cannot follow a failover" if group["engine"] == "sentinel" else "failover is not possible"
            draft.remarks.append((name, Remark("members", f"{next(iter(members))} is the only member, so {effect}; {NAME_MORE}")))
        if name in imported:
            _review(draft, name, group)
    neighbours.add_redis_directories(draft, wishes.node)
    draft.say_once()
    defaults.add(draft, folder)
    catalogue.add(draft, wishes.node)
    draft.keys = _with_secrets_in(draft.keys, {f"{SECRETS_FOLDER}/{name}": f"{folder}/{name}" for name in draft.secrets})


def _add_nodes(draft: Draft, wishes: InitOptions) -> None:
    """Add the hosts of --member and --witness. A node that a source has at the same address gets the given name."""
    named: set[str] = set()
    for option, pairs in (("--member", wishes.members), ("--witness", wishes.witnesses)):
        for name, host in (_pair(option, each) for each in pairs):
            if len(draft.groups()) != 1:
                raise UsageError(
                    f"{option} requires exactly one group, but there are {len(draft.groups())}; assign {name} to a group in --answers"
                )
            (group,) = draft.groups().values()
            draft.call(host, name, keep=named | (below(group, "members").keys() if option == "--witness" else set()))
            named.add(name)
            node = draft.nodes().setdefault(name, {})
            if node.get("address") != host:
                node.pop("api", None)
                node["address"] = host
            members = below(group, "members")
            if option == "--witness":
                group["witnesses"] = [*(each for each in listed(group, "witnesses") if each != name), name]
            elif name not in members:  # it is assumed to have the first member's paths and port
                members[name] = {key: value for key, value in next(iter(members.values()), {}).items() if key not in CANDIDACY}


def _apply_answers(draft: Draft, answers: Keys) -> None:
    """Merge the answers into the draft. A key that they set for a whole group also replaces the detected values of its members."""
    for name, group in draft.groups().items():
        for key in below(below(answers, "groups").get(name, {}).copy(), str(group["engine"])):
            for member in below(group, "members").values():
                member.pop(key, None)
    overlay(draft.keys, answers)


def _review(draft: Draft, name: str, group: Keys) -> None:
    """Report what no source has stated about an imported group, and remove the permanent slots of its own members."""
    members = below(group, "members")
    for member in (member for member in members if "address" not in draft.nodes().get(member, {})):
        sentence = f"unknown; set it with --address or --member {member}=ADDRESS"
        if len(draft.nodes()) > 1:
            draft.problems[f"the address of {member} is {sentence}"] = None
        else:  # the default is usable on a single host
            draft.remarks.append((name, Remark(f"address of {member}", sentence, is_warning=True)))
    if group["engine"] == "postgres" and "durability" not in group:
        sentence = "async, because the sources do not say; if synchronous_standby_names is set in Postgres, set `durability: sync`"
        draft.remarks.append((name, Remark("durability", sentence, is_warning=True)))
    if group["engine"] == "service" and (unknown := [member for member, keys in members.items() if "priority" not in keys]):
        draft.remarks.append((name, Remark(f"priority of {', '.join(unknown)}", "assumed to be 100; pass each host's file with --from")))
    section = group.get("postgres")
    if isinstance(section, dict) and "keep_slots" in section:
        # Patroni names a member's slot after the member. Nothing would use it any more, so it would retain WAL without end.
        own = {member.replace("-", "_") for member in members}
        slots = [str(slot) for slot in listed(section, "keep_slots")]
        section["keep_slots"] = [slot for slot in slots if slot not in own]
        if dropped := [slot for slot in slots if slot in own]:
            draft.remarks.append((name, Remark(f"slots {', '.join(dropped)}", "not kept, because quorate creates its own for members")))
        if len(dropped) < len(slots):
            sentence = "each retains WAL until it is read, so remove any that belongs to a member of this group"
            draft.remarks.append((name, Remark("keep_slots", sentence)))


def overlay(keys: Keys, other: Mapping[str, Value]) -> None:
    """Merge `other` into `keys` recursively. Its values take precedence."""
    for key, value in other.items():
        before = keys.get(key)
        if isinstance(value, dict) and isinstance(before, dict):
            overlay(before, value)
        else:
            keys[key] = value


def _with_secrets_in(value: Keys, moved: Mapping[str, str]) -> Keys:
    """Return a copy of the tree in which each secret's path is replaced as `new_paths` specifies."""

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
    return document.values  # type: ignore[return-value]  # a tree of strings, numbers, lists and mappings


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
    return name, _host(option, host)


def _host(option: str, text: str) -> str:
    try:
        host, _ = host_and_port(text, 0, option)
    except ConfigurationError as error:
        raise UsageError(error.problems[0]) from None
    if host in WILDCARDS:
        raise UsageError(f"{option}: {host} is a wildcard; expected the address at which other hosts reach the node")
    return host


def _values(keys: Value, name: str) -> Iterable[Value]:
    """Yield the value of every key with this name, at any depth."""
    if isinstance(keys, dict):
        for key, value in keys.items():
            yield from [value] if key == name else _values(value, name)
