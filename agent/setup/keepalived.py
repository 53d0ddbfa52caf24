"""Reads keepalived.conf: each VRRP instance, or each group of them that moves together, is something of which one host is active."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from ipaddress import ip_address

from agent.setup.reading import NO_EQUAL, Keys, Reading, Value, name_at, name_of, node_at
from agent.setup.words import without_comment, words_of
from agent.toolkit.errors import ConfigurationError

DEEPEST = 20
ADVERTS_UNTIL_DEAD = 3
"""A backup takes over after so many silent intervals."""
INSTEAD: Mapping[str, str] = {
    "global_defs": "messages to people are `notifications`; addresses are announced by themselves",
    "virtual_server": "quorate balances no load: keep it in keepalived, or have haproxy or nginx follow the leader",
    "virtual_server_group": "quorate balances no load",
    "virtual_router_id": "there is no VRRP: members know one another by the group's name",
    "authentication": "there is no VRRP: agents know one another by the peer key",
    "state": "the first leader is chosen by priority",
    "include": "not read: give that file by a --from of its own",
    "virtual_routes": "write them as `routes` of the vip",
    "smtp_alert": "say whom to tell in `notifications`",
    "use_vmac": "the address stands on the interface itself; neighbours are told of its new place",
    "garp_master_delay": "neighbours are told as soon as the address stands",
    "track_interface": "the leader gives up when it loses Consul and the other agents",
    "notify": "`hook` has a list of words for each occasion, and no state as argument: write on_elected and on_defeated",
}
READ = {
    *("vrrp_instance", "vrrp_script", "vrrp_sync_group", "group", "interface", "priority", "advert_int", "nopreempt", "preempt_delay"),
    *("unicast_src_ip", "unicast_peer", "virtual_ipaddress", "virtual_ipaddress_excluded", "track_script"),
}
"""With HOOKS all that has its equal. Everything else is named."""
HOOKS = {"notify_master": "on_elected", "notify_backup": "on_defeated", "notify_fault": "on_error"}
MOST_ADDRESSES = 16
"""Of one `vip`."""


@dataclass(slots=True)
class Block:
    """A line and what stands between its braces."""

    words: list[str]
    inside: list[Block] = field(default_factory=list)

    @property
    def name(self) -> str:
        return self.words[0]

    def all(self, name: str) -> Iterator[Block]:
        """Those of a name right inside."""
        return (each for each in self.inside if each.name == name)

    def value(self, name: str) -> str | None:
        """What stands behind a word; the last one counts."""
        found = [each.words[1:] for each in self.all(name)]
        return " ".join(found[-1]) if found else None

    def lines(self, name: str) -> list[list[str]]:
        """The lines inside all blocks of a name."""
        return [line.words for block in self.all(name) for line in block.inside]


def blocks(text: str) -> Block:
    """The whole file. Raises ConfigurationError with one line for braces that do not meet."""
    whole = Block(["file"])
    open_blocks = [whole]
    for number, line in enumerate(text.splitlines(), 1):
        for part in re.findall(r"""(?:"[^"]*"|'[^']*'|[^{}"'])+|[{}]|["']""", without_comment(line, "#!")):
            here = open_blocks[-1]
            if part == "{":
                if not here.inside or len(open_blocks) > DEEPEST:
                    raise ConfigurationError((f"line {number}: a brace that belongs to nothing",))
                open_blocks.append(here.inside[-1])
            elif part == "}":
                if len(open_blocks) == 1:
                    raise ConfigurationError((f"line {number}: a closing brace too many",))
                open_blocks.pop()
            else:
                here.inside += [Block(words) for each in part.split(";") if (words := words_of(each))]
    if len(open_blocks) > 1:
        raise ConfigurationError((f"{' '.join(open_blocks[-1].words)}: its closing brace is missing",))
    return whole


def read(text: str, here: str) -> Reading:
    """What it says. `here`: this node's name, which the file does not have. Raises ConfigurationError with one line."""
    whole, reading = blocks(text), Reading()
    instances = {" ".join(each.words[1:]): each for each in whole.all("vrrp_instance")}
    if not instances:
        raise ConfigurationError(("there is no `vrrp_instance`: a keepalived.conf has one for each address that moves",))
    scripts = {each.words[1]: each for each in whole.all("vrrp_script") if len(each.words) > 1}
    together = {each.words[1]: [line[0] for line in each.lines("group")] for each in whole.all("vrrp_sync_group") if len(each.words) > 1}
    synced = {name for names in together.values() for name in names}
    groups = {name: [instances[each] for each in names if each in instances] for name, names in together.items()}
    groups |= {name: [instance] for name, instance in instances.items() if name not in synced}
    for name, members in groups.items():
        if members:
            _read_group(reading, name_of(name), members, here)
            _read_checks(reading, name_of(name), members, scripts)
    for each in (*whole.inside, *(line for group in whole.all("vrrp_sync_group") for line in group.inside)):
        if each.name not in READ:
            reading.remark(" ".join(each.words), INSTEAD.get("notify" if each.name in HOOKS else each.name, NO_EQUAL))
    return reading


def _read_group(reading: Reading, group: str, instances: Sequence[Block], here: str) -> None:
    first = instances[0]
    place = ("groups", group)
    reading.put((*place, "engine"), "service")
    own = first.value("unicast_src_ip")
    reading.put(("nodes", here), node_at(own) if own else {})
    reading.put((*place, "members", here), {"priority": min(int(first.value("priority") or 100), 1000)})
    peers = list(dict.fromkeys(line[0] for each in instances for line in each.lines("unicast_peer")))
    for peer in peers:
        node = name_at(peer)
        reading.put(("nodes", node), node_at(peer))
        reading.put((*place, "members", node), {})
    advert = float(first.value("advert_int") or 1)
    reading.put((*place, "lease"), {"ttl": f"{ADVERTS_UNTIL_DEAD * advert:g}s", "renew": f"{advert:g}s"})
    section: Keys = {"runs": "everywhere"}
    if not any(True for _ in first.all("nopreempt")):
        section |= {"preempt": True, "preempt_after": f"{max(float(first.value('preempt_delay') or 0), 1):g}s"}
    reading.put((*place, "service"), section)
    followers: list[Value] = [each for instance in instances for each in _vips(instance)]
    hook: Keys = {ours: [*shlex.split(command)] for theirs, ours in HOOKS.items() if (command := first.value(theirs))}
    if hook:
        followers.append({"hook": hook})
    reading.put((*place, "follows_leader"), followers)
    for name in dict.fromkeys(each.name for instance in instances for each in instance.inside):
        if name not in READ and name not in HOOKS:
            reading.remark(f"{name} of {group}", INSTEAD.get(name, NO_EQUAL))


def _vips(instance: Block) -> Iterator[Value]:
    """One for each interface and label. An address without a prefix stands alone."""
    found: dict[tuple[str | None, str | None], list[Value]] = {}
    for words in (*instance.lines("virtual_ipaddress"), *instance.lines("virtual_ipaddress_excluded")):
        options = dict(zip(words[1::2], words[2::2], strict=False))
        address = words[0] if "/" in words[0] else f"{words[0]}/{ip_address(words[0]).max_prefixlen}"
        found.setdefault((options.get("dev") or instance.value("interface"), options.get("label")), []).append(address)
    for (interface, label), addresses in found.items():
        for first in range(0, len(addresses), MOST_ADDRESSES):
            part = addresses[first : first + MOST_ADDRESSES]
            vip: Keys = {"address": part[0] if len(part) == 1 else part}
            yield {"vip": vip | ({"interface": interface} if interface else {}) | ({"label": label} if label else {})}


def _read_checks(reading: Reading, group: str, instances: Sequence[Block], scripts: Mapping[str, Block]) -> None:
    """A tracked script becomes a check, by which its host gives up."""
    tracked = dict.fromkeys(line[0] for each in instances for line in each.lines("track_script"))
    health: list[Value] = []
    for name in tracked:
        script = scripts.get(name)
        command = None if script is None else script.value("script")
        if script is None or command is None:
            reading.remark(f"track_script {name}", "the file has no such vrrp_script")
            continue
        check: Keys = {"type": "exec", "command": ["/bin/sh", "-c", f"{command} || exit 2"]}
        check["every"] = f"{float(script.value('interval') or 1):g}s"
        reading.put(("checks", name_of(name)), check)
        health.append(name_of(name))
        if script.value("weight") not in (None, "0"):
            reading.remark(f"weight of {name}", "a host gives up when its check is unhealthy, whatever its priority")
    if health:
        reading.put(("groups", group, "service", "health"), health)
