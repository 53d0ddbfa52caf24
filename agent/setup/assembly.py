"""Assembles the first configuration from other tools' files or the local server, then the operator's options, then defaults."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, cast

from agent.configuration.loader import format_problems, read_text
from agent.configuration.parsing.document import Tree, UnreadableDocument, read_document, read_foreign_document
from agent.configuration.references.drill_references import CLIENT_KEYS
from agent.decision.group import Candidacy, rules_out_sync
from agent.setup import catalogue, coordinator, defaults, detect_postgres, neighbours, sources
from agent.setup.coordinator import CoordinatorOptions
from agent.setup.detect_redis import RunningRedis, read_redis, running_redis
from agent.setup.draft import PER_MEMBER_KEYS, Draft, as_list, subsections
from agent.setup.import_result import SECRETS_DIR, WILDCARDS, Keys, Remark, ThisHost, Value, host_and_port, to_name
from agent.setup.replace_sentinel import replace_sentinel
from agent.toolkit.errors import ConfigurationError, UsageError

Server = detect_postgres.RunningPostgres | RunningRedis
_GROUP: Keys = {"members": {"*": {}}, "postgres": {login: {} for login in defaults.LOGINS}, "redis": {}, "sentinel": {}, "service": {}}
ANSWER_SECTIONS: Mapping[str, Any] = {"coordination": {"*": {}}, "nodes": {"*": {}}, "checks": {}, "groups": {"*": _GROUP}}
"""The sections of the answers that this module extends, and that must therefore be mappings. The rest is validated with the file."""
SYNC_EXPLANATION = (
    "sync, so that a failover loses no committed row. From now on, each commit waits for a standby, which adds one network round trip. "
    "With `durability: async`, commits do not wait, and a failover can lose the most recent ones"
)
REDIS_SYNC_EXPLANATION = (
    "sync unless Redis evicts keys, so that a failover loses no acknowledged write. From now on, each reply waits until a replica has the "
    "writes before it, and appendonly is turned on. With `durability: async`, neither happens, and a failover can lose the last writes"
)
NOSYNC_EXPLANATION = "async, because `nosync` leaves no synchronous standby. A failover can lose the most recent commits"
ADD_MEMBERS_HINT = "add the others with --member NAME=ADDRESS, --from or --answers"


@dataclass(frozen=True, slots=True)
class ClientOptions:
    """The options for the group's `client`."""

    connection: str | None = None
    password_file: Path | None = None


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
    coordinator: CoordinatorOptions = field(default_factory=CoordinatorOptions)
    vip: str | None = None
    replaces_sentinel: bool = False
    client: ClientOptions = field(default_factory=ClientOptions)


def discover(options: InitOptions) -> tuple[Draft, Server | None]:
    """Build a draft configuration from the imported files or, if they define no group, from the server running on this host.

    Return the draft and the local server, which is None unless it is a member. Raises ConfigurationError or ServerUnavailable.
    """
    draft, server = _import_and_detect(options)
    if options.replaces_sentinel:
        replace_sentinel(draft, options.node)
    return draft, server


def _import_and_detect(options: InitOptions) -> tuple[Draft, Server | None]:
    draft = Draft()
    host = ThisHost(options.node, None if options.address is None else _parse_host("--address", options.address))
    for file in sources.identify(options.sources):
        readings = sources.read(file, host)
        if any(draft.has_group_of(reading) for reading in readings.values()):  # only a group's first file is this host's
            readings = sources.read(file, replace(host, is_source=False))
        for source, reading in readings.items():
            draft.merge(reading, source)
    draft.finalise()
    described: Keys = {"files": draft.keys, "answers": {} if options.answers is None else read_answers(options.answers)}
    engines = [*_find_values(described, "engine")]
    if not engines:
        server = _select_server(options)
        if isinstance(server, RunningRedis):
            draft.merge(read_redis(server, host.name, host.address), "the running Redis")
        else:
            draft.merge(detect_postgres.read_postgres(server, host.name, host.address), "the running Postgres")
        if options.port is None and options.data_dir is None:
            neighbours.add_neighbours(draft, host.name, server.port)
        return draft, server
    data_dirs = [options.data_dir] if options.data_dir else _find_values(described, "data_dir")
    real_data_dirs = {Path(os.path.realpath(str(data_dir))) for data_dir in data_dirs}
    local_server = (
        next((running for running in detect_postgres.running_postgres() if running.data_dir in real_data_dirs), None)
        if "postgres" in engines
        else None
    )
    if local_server is not None:
        local_server = replace(local_server, password=draft.secrets.get("admin.password"))
        _add_server(draft, local_server)
    return draft, local_server


def _select_server(options: InitOptions) -> Server:
    """Return the local server to configure. Postgres has precedence over Redis, and a Sentinel over the servers that it monitors."""
    postgres = [
        server for server in detect_postgres.running_postgres() if options.data_dir is None or server.data_dir == options.data_dir.resolve()
    ]
    redis = running_redis() if options.data_dir is None else ()
    kinds: tuple[Sequence[Server], ...] = (postgres, [server for server in redis if server.is_sentinel], redis)
    for kind in kinds:
        servers = [server for server in kind if options.port in (None, server.port)]
        if len(servers) > 1:
            raise detect_postgres.ServerUnavailable(
                "several servers are running on this host (ports "
                f"{', '.join(str(server.port) for server in servers)}); select one with --port"
            )
        if servers:
            return servers[0]
    criteria = (f" in {options.data_dir}" if options.data_dir else "") + (f" on port {options.port}" if options.port else "")
    advice = "Start the primary, run this command as root, or describe the setup with --from or --answers"
    raise detect_postgres.ServerUnavailable(f"found no running Postgres, Redis or Sentinel{criteria} that this user can inspect. {advice}")


def _add_server(draft: Draft, server: detect_postgres.RunningPostgres) -> None:
    """Complete the draft configuration with settings from the running Postgres server that the imported files omit.

    These are the server's paths, and whether it replicates synchronously.
    """
    for name, group in list(draft.groups().items()):
        if group["engine"] != "postgres":
            continue
        section = subsections(group, "postgres")
        members = [
            member
            for member in subsections(group, "members").values()
            if Path(os.path.realpath(str(member.get("data_dir") or section.get("data_dir") or server.data_dir))) == server.data_dir
        ]
        try:
            paths = detect_postgres.server_paths(server)
            replication = detect_postgres.read_replication(server, name)
        except detect_postgres.ServerUnavailable as error:
            draft.remarks.append(
                (name, Remark("config_file and socket_dir", f"check these values, which could not be detected because {error}"))
            )
            continue
        for member in members:
            member.update({key: value for key, value in paths.items() if key not in member})
        if members and "durability" not in group:
            draft.merge(replication, "the running Postgres")


def complete(draft: Draft, options: InitOptions, secrets_dir: Path, previous: Mapping[str, Tree] | None = None) -> None:
    """Complete the draft configuration with the command-line options and the --answers file, and then with the defaults.

    Options and answers override imported and detected values. `previous` is the configuration that is to be replaced.
    Raises ConfigurationError or UsageError.
    """
    imported = [*draft.groups()]
    _add_nodes(draft, options)
    if options.vip is not None:
        for group in draft.groups().values():
            group["follows_leader"] = [*as_list(group, "follows_leader"), {"vip": {"address": options.vip}}]
    _add_client(draft, options.client)
    answers = {} if options.answers is None else read_answers(options.answers)
    coordinator.choose(draft, options.coordinator, subsections(answers.copy(), "coordination"), _section_of(previous, "coordination"))
    _apply_answers(draft, answers)
    coordinator.complete_etcd(draft, options.coordinator, secrets_dir)
    if not options.sources:
        _admit_nodes(draft)  # an imported group's standbys need their rules before their agents start
    for name, group in draft.groups().items():
        if "engine" not in group or not group.get("members"):
            others = ", ".join(other for other in draft.groups() if other != name) or "none"
            raise ConfigurationError(
                (f"{options.answers}: groups.{name}: a new group needs `engine` and `members` (existing groups: {others})",)
            )
        members = subsections(group, "members")
        if len(members) == 1:
            effect = "clients cannot follow a failover" if group["engine"] == "sentinel" else "failover is not possible"
            draft.remarks.append((name, Remark("members", f"{next(iter(members))} is the only member, so {effect}; {ADD_MEMBERS_HINT}")))
        if group["engine"] == "postgres" and "durability" not in group:
            draft.remarks.append((name, _durability_remark(members)))
        if group["engine"] == "redis" and "durability" not in group and len(members) > 1:
            draft.remarks.append((name, Remark("durability", REDIS_SYNC_EXPLANATION)))
        if name in imported:
            _review_imported_group(draft, name, group)
    neighbours.add_redis_directories(draft, options.node)
    draft.hoist_shared_keys()
    defaults.add_defaults(draft, secrets_dir)
    catalogue.add_checks(draft, options.node)
    draft.keys = _relocate_secrets(draft.keys, {f"{SECRETS_DIR}/{name}": f"{secrets_dir}/{name}" for name in draft.secrets})


def read_previous(path: Path) -> Mapping[str, Tree]:
    """Return the keys of an existing configuration file, or none if it cannot be read."""
    with contextlib.suppress(ConfigurationError, UnreadableDocument):
        return read_foreign_document(read_text(path))
    return {}


def _section_of(previous: Mapping[str, Tree] | None, name: str) -> Mapping[str, Tree]:
    section = (previous or {}).get(name)
    return section if isinstance(section, dict) else {}


def _durability_remark(members: Mapping[str, Keys]) -> Remark:
    """Explain the default that a group without `durability` gets. An invalid value of a member's key is reported with the file."""
    candidacies = (
        Candidacy(int(keys.get("priority") not in (0, "0")), *(keys.get(key) in (True, "true") for key in ("nofailover", "nosync")))
        for keys in members.values()
    )
    if rules_out_sync(candidacies):
        return Remark("durability", NOSYNC_EXPLANATION, is_warning=True)
    return Remark("durability", SYNC_EXPLANATION)


def _admit_nodes(draft: Draft) -> None:
    for group in draft.groups().values():
        if group.get("engine") == "postgres" and isinstance(section := group.setdefault("postgres", {}), dict):
            section.setdefault("admit_nodes", True)


def _add_client(draft: Draft, options: ClientOptions) -> None:
    if not options.connection:
        if options.password_file is not None:
            raise UsageError("--client-password-file requires --client")
        return
    if len(draft.groups()) != 1:
        raise UsageError(f"--client requires exactly one group, but there are {len(draft.groups())}; set each `client` in --answers")
    ((name, group),) = draft.groups().items()
    client: dict[str, Value] = {CLIENT_KEYS[str(group["engine"])][0]: options.connection}
    if "host" in client:
        host, port = host_and_port(options.connection, 0, "--client")
        client = {"host": host, "port": port} if port else {"host": host}
    if options.password_file is not None:
        client["password_file"] = str(options.password_file.absolute())
    group["client"] = client
    draft.remarks.append((name, Remark("client", "the nodes connect as the application, so every member must admit them as that")))


def _add_nodes(draft: Draft, options: InitOptions) -> None:
    """Add the hosts given with --member and --witness to the draft configuration.

    If an imported configuration already has a node at that address, rename it to the name given in the option.
    """
    added_names: set[str] = set()
    for option, pairs in (("--member", options.members), ("--witness", options.witnesses)):
        for name, host in (_parse_node_option(option, entry) for entry in pairs):
            if len(draft.groups()) != 1:
                raise UsageError(
                    f"{option} requires exactly one group, but there are {len(draft.groups())}; assign {name} to a group in --answers"
                )
            (group,) = draft.groups().values()
            draft.name_node_at(host, name, keep=added_names | (subsections(group, "members").keys() if option == "--witness" else set()))
            added_names.add(name)
            node = draft.nodes().setdefault(name, {})
            if node.get("address") != host:
                node.pop("api", None)
                node["address"] = host
            members = subsections(group, "members")
            if option == "--witness":
                group["witnesses"] = [*(entry for entry in as_list(group, "witnesses") if entry != name), name]
            elif name not in members:  # it is assumed to have the first member's paths and port
                members[name] = {key: value for key, value in next(iter(members.values()), {}).items() if key not in PER_MEMBER_KEYS}


def _apply_answers(draft: Draft, answers: Keys) -> None:
    """Merge the contents of the --answers file into the draft configuration.

    If the file sets a key for a whole group, the values that were detected for individual members are removed, so that the group's value
    applies.
    """
    for name, group in draft.groups().items():
        for key in subsections(subsections(answers.copy(), "groups").get(name, {}).copy(), str(group["engine"])):
            for member in subsections(group, "members").values():
                member.pop(key, None)
    overlay(draft.keys, answers)


def _review_imported_group(draft: Draft, name: str, group: Keys) -> None:
    """Report the settings of an imported group that the imported files leave open, such as addresses and priorities.

    Also remove the replication slots of the group's own members from `keep_slots`.
    """
    members = subsections(group, "members")
    for member in (member for member in members if "address" not in draft.nodes().get(member, {})):
        sentence = f"unknown; set it with --address or --member {member}=ADDRESS"
        if len(draft.nodes()) > 1:
            draft.problems[f"the address of {member} is {sentence}"] = None
        else:  # the default is usable on a single host
            draft.remarks.append((name, Remark(f"address of {member}", sentence, is_warning=True)))
    if group["engine"] == "service" and (unknown := [member for member, keys in members.items() if "priority" not in keys]):
        draft.remarks.append((name, Remark(f"priority of {', '.join(unknown)}", "assumed to be 100; pass each host's file with --from")))
    section = group.get("postgres")
    if isinstance(section, dict) and "keep_slots" in section:
        # Patroni names a member's slot after the member. Nothing would use it any more, so it would retain WAL without end.
        member_slots = {member.replace("-", "_") for member in members}
        slots = [str(slot) for slot in as_list(section, "keep_slots")]
        section["keep_slots"] = [slot for slot in slots if slot not in member_slots]
        if dropped := [slot for slot in slots if slot in member_slots]:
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


def _relocate_secrets(value: Keys, new_paths: Mapping[str, str]) -> Keys:
    """Return a copy of the tree in which each secret's path is replaced as `new_paths` specifies."""

    def relocate(item: Value) -> Value:
        if isinstance(item, dict):
            return {key: relocate(child) for key, child in item.items()}
        if isinstance(item, list):
            return [relocate(child) for child in item]
        return new_paths.get(item, item) if isinstance(item, str) else item

    return {key: relocate(item) for key, item in value.items()}


def read_answers(path: Path) -> Keys:
    """Return the keys of the --answers file. Raises ConfigurationError."""
    try:
        document = read_document(read_text(path), os.environ)
    except UnreadableDocument as error:
        raise ConfigurationError((f"{path}:{error.line}: {error.sentence}",)) from None
    if document.problems:
        raise ConfigurationError(format_problems(str(path), document, document.problems))
    if (path_in_file := next(_non_mapping_paths(document.values, ANSWER_SECTIONS), None)) is not None:
        raise ConfigurationError((f"{path}: {path_in_file or 'the file'}: expected keys and values, as in quorate.yaml",))
    return cast("Keys", document.values)  # a tree of strings, numbers, lists and mappings


def _non_mapping_paths(value: object, shape: Mapping[str, Any], path: str = "") -> Iterator[str]:
    if not isinstance(value, dict):
        yield path
        return
    for key, child in value.items():
        if (child_shape := shape.get(key, shape.get("*"))) is not None:
            yield from _non_mapping_paths(child, child_shape, f"{path}.{key}".lstrip("."))


def _parse_node_option(option: str, text: str) -> tuple[str, str]:
    name, separator, host = text.partition("=")
    if not separator or not host or to_name(name) != name:
        raise UsageError(f"{option} {text}: expected NAME=ADDRESS, such as pg2=192.0.2.12")
    return name, _parse_host(option, host)


def _parse_host(option: str, text: str) -> str:
    try:
        host, _ = host_and_port(text, 0, option)
    except ConfigurationError as error:
        raise UsageError(error.problems[0]) from None
    if host in WILDCARDS:
        raise UsageError(f"{option}: {host} is a wildcard; expected the address at which other hosts reach the node")
    return host


def _find_values(keys: Value, name: str) -> Iterable[Value]:
    """Yield the value of every key with this name, at any depth."""
    if isinstance(keys, dict):
        for key, value in keys.items():
            yield from [value] if key == name else _find_values(value, name)
