"""Merges the imported settings into one draft of quorate.yaml. A conflict between sources is an error for the operator to resolve."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from agent.setup.reading import Keys, Reading, Remark, Value
from agent.toolkit.errors import ConfigurationError

Place = tuple[str, ...]

ADDED_UP = frozenset({"sentinels", "witnesses", "health", "follows_leader"})
"""Lists of which each source may know a part."""
DEFAULT_PORTS = {"postgres": 5432, "redis": 6379, "sentinel": 6379}


@dataclass(slots=True)
class Draft:
    """The configuration so far. `keys` is structured like quorate.yaml, and `secrets` is keyed by file name."""

    keys: Keys = field(default_factory=dict)
    secrets: dict[str, str] = field(default_factory=dict)
    remarks: list[tuple[str, Remark]] = field(default_factory=list)
    _said_by: dict[Place, str] = field(default_factory=dict)

    def take(self, reading: Reading, source: str) -> None:
        """Add what another source says. Raises ConfigurationError where it contradicts an earlier one."""
        self._part_namesakes(reading.keys)
        self.keys = self._united(self.keys, reading.keys, (), source)
        for name, secret in reading.secrets.items():
            if self.secrets.setdefault(name, secret) != secret:
                first = self._said_by[("secret", name)]
                raise ConfigurationError((f"{name}: {first} and {source} have different passwords; all members must use the same one",))
            self._said_by.setdefault(("secret", name), source)
        self.remarks += [(source, remark) for remark in reading.remarks]

    def _part_namesakes(self, other: Keys) -> None:
        """Keepalived's instance is often called as the database whose address it moves."""
        if "groups" in self.keys and "groups" in other:
            both = (self.groups(), below(other, "groups"))
            for name in both[0].keys() & both[1].keys():
                addresses = [groups for groups in both if groups[name].get("engine") == "service"]
                if len(addresses) == 1:
                    addresses[0][f"{name}-address"] = addresses[0].pop(name)

    def _united(self, one: Keys, other: Keys, place: Place, source: str) -> Keys:
        whole = dict(one)
        for key, value in other.items():
            here, before = (*place, key), whole.get(key)
            if isinstance(value, dict) and isinstance(before, dict | None):
                whole[key] = self._united(before or {}, value, here, source)
            elif before is None or before == value:
                whole[key] = value
                self._said_by.setdefault(here, source)
            elif key in ADDED_UP and isinstance(before, list) and isinstance(value, list):
                whole[key] = [*before, *(each for each in value if each not in before)]
            else:
                first = self._said_by.get(here, "an earlier file")
                raise ConfigurationError(
                    (f"{'.'.join(here)}: conflicting values, {_shown(before)} in {first} and {_shown(value)} in {source}",)
                )
        return whole

    def groups(self) -> dict[str, Keys]:
        """The groups by name."""
        return below(self.keys, "groups")

    def nodes(self) -> dict[str, Keys]:
        """The nodes by name."""
        return below(self.keys, "nodes")

    def call(self, address: str, name: str) -> None:
        """The node at this address has this name, whatever a source called it."""
        for old in [old for old, node in self.nodes().items() if node.get("address") == address and old != name]:
            self.keys["nodes"] = _renamed(self.nodes(), old, name)
            for group in self.groups().values():
                group["members"] = _renamed(below(group, "members"), old, name)
                if "witnesses" in group:
                    group["witnesses"] = [name if each == old else each for each in listed(group, "witnesses")]

    def join_addresses(self) -> None:
        """What moved an address beside a database moves with it from now on: such a group is the database's, not one of its own."""
        databases = [name for name, group in self.groups().items() if group["engine"] != "service"]
        if len(databases) != 1:
            return
        database = self.groups()[databases[0]]
        for name, group in list(self.groups().items()):
            if group["engine"] == "service" and "unit" not in below(group, "service"):
                followers = [*listed(database, "follows_leader"), *listed(group, "follows_leader")]
                database["follows_leader"] = followers
                del self.groups()[name]
                self._forget_strangers()
                for check in listed(dict(below(group, "service")), "health"):
                    below(self.keys, "checks").pop(str(check), None)
                    self.remarks.append(
                        (name, Remark(str(check), "skipped, because quorate knows the leader and needs no script to find it"))
                    )
                self.remarks.append((name, Remark(name, f"the addresses of this instance now follow the leader of {databases[0]}")))

    def _forget_strangers(self) -> None:
        """Nodes that only the address' own group had: the database's hosts are known by the names of its own source."""
        used = {node for each in self.groups().values() for node in (*below(each, "members"), *listed(each, "witnesses"))}
        for node in [node for node in self.nodes() if node not in used]:
            del self.nodes()[node]

    def say_once(self) -> None:
        """What all members of a group have alike stands in the engine's section, and a usual port nowhere."""
        for group in self.groups().values():
            engine, members = str(group["engine"]), below(group, "members")
            section = group.setdefault(engine, {})
            assert isinstance(section, dict)
            first: Keys = dict(next(iter(members.values()), {}))
            for key, value in first.items():
                if key not in ("priority", "nofailover") and all(member.get(key) == value for member in members.values()):
                    section.setdefault(key, value)
                    for member in members.values():
                        del member[key]
            if section.get("port") == DEFAULT_PORTS.get(engine):
                section.pop("port", None)
            if not section:
                del group[engine]


def below(keys: Keys, name: str) -> dict[str, Keys]:
    """The sections below a key, which is made where it is not there."""
    found = keys.setdefault(name, {})
    assert isinstance(found, dict)
    return found  # type: ignore[return-value]  # sections of quorate.yaml are mappings


def _renamed(keys: Mapping[str, Value], old: str, new: str) -> Keys:
    return {new if key == old else key: value for key, value in keys.items()}


def listed(keys: Keys, name: str) -> list[Value]:
    """What stands under a key, as a list."""
    found = keys.get(name, [])
    return found if isinstance(found, list) else [found]


def _shown(value: Value) -> str:
    return f"{value:.80}" if isinstance(value, str) else str(value)
