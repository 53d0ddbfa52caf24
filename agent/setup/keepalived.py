"""Imports keepalived.conf. Each VRRP instance or sync group becomes a group with one active host."""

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
    "global_defs": "configure email and other channels under `notifications`; gratuitous ARP is sent automatically",
    "virtual_server": "quorate is not a load balancer; keep this in keepalived, or let haproxy or nginx follow the leader",
    "virtual_server_group": "quorate is not a load balancer",
    "virtual_router_id": "not needed without VRRP; members are identified by the group name",
    "authentication": "not needed without VRRP; agents authenticate each other with the peer key",
    "state": "the first leader is chosen by priority",
    "include": "not followed; pass the included file with another --from",
    "virtual_routes": "configure them as `routes` of the vip",
    "smtp_alert": "configure recipients under `notifications`",
    "use_vmac": "the VIP is assigned to the interface itself and announced by gratuitous ARP",
    "garp_master_delay": "gratuitous ARP is sent as soon as the VIP is assigned",
    "track_interface": "the leader steps down when it can reach neither Consul nor the other agents",
    "notify": "`hook` has one command per event and passes no state argument; use on_elected and on_defeated",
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
    """One line of keepalived.conf, with the contents of its braces."""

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
                    raise ConfigurationError((f"line {number}: unexpected opening brace",))
                open_blocks.append(here.inside[-1])
            elif part == "}":
                if len(open_blocks) == 1:
                    raise ConfigurationError((f"line {number}: unmatched closing brace",))
                open_blocks.pop()
            else:
                here.inside += [Block(words) for each in part.split(";") if (words := words_of(each))]
    if len(open_blocks) > 1:
        raise ConfigurationError((f"{' '.join(open_blocks[-1].words)}: missing closing brace",))
    return whole


def read(text: str, here: str) -> Reading:
    """What it says. `here`: this node's name, which the file does not have. Raises ConfigurationError with one line."""
    whole, reading = blocks(text), Reading()
    instances = {" ".join(each.words[1:]): each for each in whole.all("vrrp_instance")}
    if not instances:
        raise ConfigurationError(("no `vrrp_instance` found; keepalived.conf needs one for each VIP",))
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
            reading.remark(f"weight of {name}", "ignored; a leader steps down when its check is unhealthy, regardless of priority")
    if health:
        reading.put(("groups", group, "service", "health"), health)
