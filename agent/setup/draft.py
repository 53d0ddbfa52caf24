"""Merges the imported settings into one draft of quorate.yaml. A conflict between sources is an error for the operator to resolve."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field

from agent.setup.import_result import ImportResult, Keys, Remark, Value
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.text import clean

KeyPath = tuple[str, ...]

UNION_KEYS = frozenset({"sentinels", "witnesses", "health", "keep_slots", "url"})
"""Lists that are united, because each source may know only a part. For example, each Patroni member may use its own Consul agent."""
PER_MEMBER_KEYS = ("priority", "nofailover", "nosync", "noloadbalance")
"""Keys of a member that never apply to other members."""
NAME_CLASH_SUFFIX = "-address"
"""Appended to the name of a keepalived group that has the same name as a database group."""
DEFAULT_PORTS = {"postgres": 5432, "redis": 6379, "sentinel": 6379}
DEFAULT_PRIORITY = 100
MAX_PRIORITY = 1000


@dataclass(slots=True)
class Draft:
    """The configuration so far. `keys` is structured like quorate.yaml, and `secrets` is keyed by file name."""

    keys: Keys = field(default_factory=dict)
    secrets: dict[str, str] = field(default_factory=dict)
    remarks: list[tuple[str, Remark]] = field(default_factory=list)
    problems: dict[str, None] = field(default_factory=dict)
    """What the operator must still provide, in order and without repetition."""
    redis_access: dict[str, Keys] = field(default_factory=dict)
    """By Sentinel group: the credentials for its Redis servers, and their `data_dir` if it is known."""
    sentinel_ports: dict[str, Keys] = field(default_factory=dict)
    """By Sentinel group: the `port` and `tls` on which its Sentinels answer clients."""
    neighbours: dict[str, Keys] = field(default_factory=dict)
    """By name: the check keys of this host's servers that belong to no group."""
    _origins: dict[KeyPath, str] = field(default_factory=dict)
    _unnamed: set[str] = field(default_factory=set)
    _group_wide: dict[str, list[tuple[int, ImportResult, str]]] = field(default_factory=dict)

    def merge(self, reading: ImportResult, source: str) -> None:
        """Merge an imported configuration into this draft.

        `source` names its origin in messages. Raises ConfigurationError if it contradicts a configuration that was merged earlier.
        """
        self._resolve_name_clashes(reading)
        self._match_nodes(reading)
        self.keys = self._merge_keys(self.keys, reading.keys, (), source)
        for name, secret in reading.secrets.items():
            if self.secrets.setdefault(name, secret) != secret:
                first = self._origins[("secret", name)]
                raise ConfigurationError((f"{name}: {first} and {source} have different passwords; all members must use the same one",))
            self._origins.setdefault(("secret", name), source)
        self.redis_access = reading.redis_access | self.redis_access
        self.sentinel_ports = reading.sentinel_ports | self.sentinel_ports
        self.remarks += [(source, remark) for remark in reading.remarks]
        for group, (authority, settings) in reading.group_wide.items():
            self._group_wide.setdefault(group, []).append((authority, settings, source))

    def has_group_of(self, reading: ImportResult) -> bool:
        """Return whether this draft already has one of the groups in the imported configuration `reading`.

        If so, `reading` comes from a different member of that group than the earlier import did.
        """
        groups = self.groups() if "groups" in self.keys else {}
        return any(
            groups.get(candidate, {}).get("engine") == group["engine"]
            for name, group in subsections(reading.keys, "groups").items()
            for candidate in (name, name + NAME_CLASH_SUFFIX)
        )

    def finalise(self) -> None:
        """Resolve the settings that depend on all imported configurations together.

        Call this after the last call of `merge`. Raises ConfigurationError.
        """
        for candidates in self._group_wide.values():
            highest = max(authority for authority, _, _ in candidates)
            for authority, settings, source in candidates:
                if authority == highest:
                    self.merge(settings, source)
        for name, group in self.groups().items():
            for witness in as_list(group, "witnesses"):
                subsections(group, "members").pop(str(witness), None)
            self._rescale_priorities(name, subsections(group, "members"))
        self.attach_vips_to_database()

    def _rescale_priorities(self, group: str, members: Mapping[str, Keys]) -> None:
        priorities = {name: value for name, member in members.items() if isinstance(value := member.get("priority"), int)}
        high = sorted({value for value in priorities.values() if value > DEFAULT_PRIORITY})
        if high and high[-1] > MAX_PRIORITY:
            step = max((MAX_PRIORITY - DEFAULT_PRIORITY) // len(high), 1)
            scaled = {value: DEFAULT_PRIORITY + step * rank for rank, value in enumerate(high, 1)}
            for name, value in priorities.items():
                members[name]["priority"] = scaled.get(value, value)
            self.remarks.append((group, Remark("priority", f"rescaled to at most {MAX_PRIORITY}, in the same order")))

    def _resolve_name_clashes(self, reading: ImportResult) -> None:
        """Rename a group imported from keepalived if a database group has the same name.

        This is common, because the VRRP instance that moves a database's VIP is often named after the database.
        """
        if "groups" not in self.keys or "groups" not in reading.keys:
            return
        existing = self.groups()
        incoming = subsections(reading.keys, "groups")
        for name in [name for name in incoming if name in existing and "engine" in incoming[name]]:
            new = name + NAME_CLASH_SUFFIX
            if existing[name]["engine"] == "service" != incoming[name]["engine"]:
                existing[new] = existing.pop(name)
                self._group_wide[new] = self._group_wide.pop(name, [])
                for _, settings, _ in self._group_wide[new]:
                    _rename_group(settings, name, new)
            elif incoming[name]["engine"] == "service" != existing[name]["engine"]:
                _rename_group(reading, name, new)

    def _match_nodes(self, reading: ImportResult) -> None:
        """Rename nodes so that each host has the same name in this draft and in the imported configuration `reading`.

        A name that an imported file states explicitly takes precedence over a name that was derived from the address.
        """
        if "nodes" not in reading.keys:
            return
        node_by_address = _only_node_by_address(self.keys)
        unnamed = set(reading.unnamed)
        for address, name in _only_node_by_address(reading.keys).items():
            old = node_by_address.get(address, name)
            if name in unnamed and _rename_node(reading.keys, name, old):
                unnamed = unnamed - {name} | {old}
            elif old in self._unnamed:
                _rename_node(self.keys, old, name)
        stated = subsections(reading.keys, "nodes").keys() - unnamed
        self._unnamed = (self._unnamed | (unnamed - self.nodes().keys())) - stated

    def _merge_keys(self, base: Keys, other: Keys, path: KeyPath, source: str) -> Keys:
        merged = dict(base)
        for key, value in other.items():
            key_path = (*path, key)
            existing = merged.get(key)
            if isinstance(value, dict) and isinstance(existing, dict | None):
                merged[key] = self._merge_keys(existing or {}, value, key_path, source)
            elif existing is None or existing == value:
                merged[key] = value
                self._origins.setdefault(key_path, source)
            elif key in UNION_KEYS:
                merged[key] = [*dict.fromkeys(map(str, (*as_list(base, key), *as_list(other, key))))]
            elif key == "follows_leader":
                merged[key] = self._common_routing(as_list(base, key), as_list(other, key), key_path, source)
            else:
                first = self._origins.get(key_path, "an earlier file")
                values = f"conflicting values, {clean(str(existing), 80)} in {first} and {clean(str(value), 80)} in {source}"
                raise ConfigurationError((f"{'.'.join(key_path)}: {values}; make them agree in a copy of one file",))
        return merged

    def _common_routing(self, first: list[Value], other: list[Value], path: KeyPath, source: str) -> list[Value]:
        """Reconcile the `follows_leader` lists imported from two hosts into one list for all members.

        The lists often differ only in the interface name, which is then omitted, because quorate can detect it. If they differ otherwise,
        `first` is used. Both cases add a warning.
        """
        if not first or not other:
            return first or other
        if (common := [*map(_without_interface, first)]) == [*map(_without_interface, other)]:
            sentence = "differs between the hosts; each will use the interface that has an address in the VIP's network"
            self.remarks.append((source, Remark(f"interface of {path[1]}", sentence, is_warning=True)))
            return common
        sentence = (
            f"not imported, because they differ from those in {self._origins.get(path, 'an earlier file')}, which apply to all members"
        )
        self.remarks.append((source, Remark(f"addresses and scripts of {path[1]}", sentence, is_warning=True)))
        return first

    def groups(self) -> dict[str, Keys]:
        return subsections(self.keys, "groups")

    def nodes(self) -> dict[str, Keys]:
        return subsections(self.keys, "nodes")

    def name_node_at(self, address: str, name: str, keep: Collection[str] = ()) -> None:
        """If exactly one node has this address, rename it to `name`, unless its current name is in `keep`."""
        old = _only_node_by_address(self.keys).get(address, name)
        if old not in keep:
            _rename_node(self.keys, old, name)

    def attach_vips_to_database(self) -> None:
        """If there is exactly one database group, move the VIPs and scripts imported from keepalived into its `follows_leader` list.

        The separate groups that were created for them are removed.
        """
        databases = [name for name, group in self.groups().items() if group["engine"] != "service"]
        if len(databases) != 1:
            return
        database = self.groups()[databases[0]]
        count = len(self.groups())
        obsolete = set()
        for name, group in list(self.groups().items()):
            if group["engine"] == "service" and "unit" not in subsections(group, "service"):
                routing = [*as_list(database, "follows_leader"), *as_list(group, "follows_leader")]
                database["follows_leader"] = routing
                del self.groups()[name]
                for check in as_list(dict(subsections(group, "service")), "health"):
                    subsections(self.keys, "checks").pop(str(check), None)
                    obsolete.add(f"vrrp_script {check}")
                    self.remarks.append(
                        (name, Remark(str(check), "skipped, because quorate knows the leader and needs no script to find it"))
                    )
                self.remarks.append((name, Remark(name, f"the addresses of this instance now follow the leader of {databases[0]}")))
        if len(self.groups()) < count:
            self._remove_unused_nodes()
            self.remarks = [(source, remark) for source, remark in self.remarks if remark.setting not in obsolete]

    def _remove_unused_nodes(self) -> None:
        """Remove the nodes that no group uses any longer."""
        used = {node for group in self.groups().values() for node in (*subsections(group, "members"), *as_list(group, "witnesses"))}
        for node in [node for node in self.nodes() if node not in used]:
            del self.nodes()[node]

    def hoist_shared_keys(self) -> None:
        """Move the keys that all members of a group share into the engine's section, and omit a default port."""
        for group in self.groups().values():
            engine = str(group["engine"])
            members = subsections(group, "members")
            section = group.setdefault(engine, {})
            assert isinstance(section, dict)
            first: Keys = dict(next(iter(members.values()), {}))
            for key, value in first.items():
                if key not in PER_MEMBER_KEYS and all(member.get(key) == value for member in members.values()):
                    shared = section.get(key)
                    section[key] = shared | value if key == "parameters" and isinstance(shared, dict) and isinstance(value, dict) else value
                    for member in members.values():
                        del member[key]
            if section.get("port") == DEFAULT_PORTS.get(engine):
                section.pop("port", None)
            if not section:
                del group[engine]


def subsections(keys: Keys, name: str) -> dict[str, Keys]:
    """Return the mapping of sections under key `name`, and add an empty one if it is missing."""
    value = keys.setdefault(name, {})
    assert isinstance(value, dict)
    return value  # type: ignore[return-value]  # sections of quorate.yaml are mappings


def _only_node_by_address(keys: Keys) -> dict[str, str]:
    """Return the node name for each address that has exactly one node."""
    names: dict[str, list[str]] = {}
    for name, node in subsections(keys, "nodes").items():
        if "address" in node:
            names.setdefault(str(node["address"]), []).append(name)
    return {address: nodes[0] for address, nodes in names.items() if len(nodes) == 1}


def _rename_node(keys: Keys, old: str, new: str) -> bool:
    """Rename a node throughout the configuration, and return whether it was renamed.

    Nothing is changed if a node called `new` already exists and has an address. If it exists without an address, it is taken to be the same
    node, and the two entries are merged.
    """
    if old == new or "address" in subsections(keys, "nodes").get(new, {}):
        return False

    def rename(parent: Keys, section: str) -> None:
        renamed: dict[str, Keys] = {}
        for name, entry in subsections(parent, section).items():
            renamed.setdefault(new if name == old else name, {}).update(entry)
        parent[section] = {**renamed}

    rename(keys, "nodes")
    for group in subsections(keys, "groups").values():
        if old in subsections(group, "members"):
            rename(group, "members")
        if "witnesses" in group:
            group["witnesses"] = [new if witness == old else witness for witness in as_list(group, "witnesses")]
    return True


def _rename_group(reading: ImportResult, old: str, new: str) -> None:
    groups = subsections(reading.keys, "groups")
    groups[new] = groups.pop(old)
    if old in reading.group_wide:
        reading.group_wide[new] = reading.group_wide.pop(old)
        _rename_group(reading.group_wide[new][1], old, new)


def _without_interface(entry: Value) -> Value:
    if isinstance(entry, dict) and isinstance(vip := entry.get("vip"), dict):
        return {"vip": {key: value for key, value in vip.items() if key not in ("interface", "label")}}
    return entry


def as_list(keys: Keys, name: str) -> list[Value]:
    """Return the value of a key as a list."""
    value = keys.get(name, [])
    return value if isinstance(value, list) else [value]
