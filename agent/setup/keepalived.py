"""Imports keepalived.conf. Each VRRP instance or sync group becomes a group with one active host."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from ipaddress import ip_interface

from agent.setup.import_result import NOT_IMPORTED, ImportResult, Keys, ThisHost, Value, host_of, to_name
from agent.setup.keepalived_syntax import Block, parse
from agent.setup.placeholders import resolve_placeholders
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.units import format_duration

REMARKS: Mapping[str, str] = {
    "global_defs": "not imported; configure email and other channels under `notifications`. Gratuitous ARP is sent automatically",
    **dict.fromkeys(
        ("virtual_server", "virtual_server_group"),
        "quorate is not a load balancer; keep this in keepalived, or let haproxy or nginx follow the leader",
    ),
    "virtual_router_id": "not needed without VRRP; members are identified by the group name",
    "authentication": "not needed without VRRP; agents authenticate each other with the peer key",
    "state": "not needed; the first leader is chosen by priority",
    "smtp_alert": "not imported; configure recipients under `notifications`",
    "use_vmac": "not imported; the VIP is assigned to the interface itself and announced by gratuitous ARP",
    "garp_master_delay": "not imported; gratuitous ARP is sent as soon as the VIP is assigned",
}
WARNINGS: Mapping[str, str] = {
    **dict.fromkeys(
        ("include", "includer", "includem", "includew", "includeb", "includea"),
        "not followed; append the included files to a copy of this one",
    ),
    **dict.fromkeys(
        ("track_interface", "track_process", "track_file", "track_bfd"),
        "not imported, so it no longer causes a failover; add a check and list it in service.health",
    ),
    "virtual_routes": "not imported; configure them as `routes` of the vip",
    "notify": "this script no longer runs; `hook` has one command for each event and passes no state argument",
    "notify_stop": "this script no longer runs; on_defeated of `hook` runs when a leader steps down",
}
HOOKS = {"notify_master": "on_elected", "notify_backup": "on_defeated", "notify_fault": "on_error"}
FILE_KEYWORDS = frozenset({"vrrp_instance", "vrrp_script", "vrrp_sync_group"})
SCRIPT_KEYWORDS = frozenset({"script", "interval", "timeout", "rise", "fall", "weight", "user"})
GROUP_KEYWORDS = frozenset(
    {
        *("group", "interface", "priority", "advert_int", "down_timer_adverts", "preempt", "nopreempt", "preempt_delay", "track_script"),
        *("unicast_src_ip", "mcast_src_ip", "unicast_peer", "virtual_ipaddress", "virtual_ipaddress_excluded", *HOOKS),
    }
)
"""The keywords that are imported. All others are reported."""
ADDRESS_OPTIONS = frozenset({"dev", "label", "brd", "broadcast", "scope", "peer", "preferred_lft", "track_group"})
"""The options of a virtual address that take a value."""
MAX_ADDRESSES = 16
"""Limit of one `vip` entry."""
RUNS_AS = "runs as the agent's user, not as {}; check that it has the privileges that it needs"


def read(text: str, host: ThisHost, file_name: str) -> ImportResult:
    """Import one host's keepalived.conf.

    If the file belongs to another host and does not state that host's address, the member is named after `file_name`. Raises
    ConfigurationError.
    """
    file = parse(text)
    reading = ImportResult()
    _refuse_preprocessing(file)
    instances: dict[str, Block] = {}
    for definition in file.all("vrrp_instance"):
        if instances.setdefault(definition.name, definition) is not definition:
            raise ConfigurationError((f"{definition.location}: duplicate vrrp_instance; pass each host's file with its own --from",))
    if not instances:
        raise ConfigurationError(("no `vrrp_instance` found; if it is in an included file, append that to a copy of this one",))
    local_node = _node_of_file(reading, [*instances.values()], host, file_name)
    groups: list[tuple[Block, list[Block]]] = []
    for sync_group in file.all("vrrp_sync_group"):
        names = [name for line in sync_group.lines("group") for name in line.tokens]
        if missing := [name for name in names if name not in instances]:
            reading.warn(
                f"vrrp_sync_group {sync_group.name}",
                f"skipped {', '.join(missing)}; expected an instance of this file that is in no other group",
            )
        if members := [instances.pop(name) for name in names if name in instances]:
            groups.append((sync_group, [*members, sync_group]))
    scripts = _Scripts(file, reading)
    for head, blocks in (*groups, *((definition, [definition]) for definition in instances.values())):
        group = reading.new_entry("groups", head.name, {"engine": "service"})
        _read_members(reading, group, blocks, local_node)
        reading.put(("groups", group, "service"), {"runs": "everywhere"})
        reading.put(("groups", group, "service", "health"), scripts.tracked_by(blocks) or None)
        routing = [*(vip for block in blocks for vip in _vips(reading, block)), *_hooks(reading, group, blocks)]
        reading.put(("groups", group, "follows_leader"), routing)
        for block in blocks:
            _report_unimported(reading, block, GROUP_KEYWORDS, group)
    _report_unimported(reading, file, FILE_KEYWORDS, None)
    return reading


def _refuse_preprocessing(file: Block) -> None:
    """Raise ConfigurationError for conditional lines, parameters and loops, which make the file a template for several hosts."""
    for top in file.children:
        for line in top.walk() if top.keyword in FILE_KEYWORDS else [top]:
            if line.keyword.startswith(("@", "$", "~")):
                label = "a conditional line (@), a parameter ($) or a loop (~)"
                raise ConfigurationError((f"{line.location}: {label} makes the file a template; write out each host's values in a copy",))


def _node_of_file(reading: ImportResult, instances: Sequence[Block], host: ThisHost, file_name: str) -> str:
    sources = (line for definition in instances for keyword in ("unicast_src_ip", "mcast_src_ip") for line in definition.all(keyword))
    if (line := next(sources, None)) is not None:
        address = host_of(line.name, line.location)
        is_this_host = address == host.address if host.address else host.is_source
        return reading.node_at(address, host.name if is_this_host else None)
    if host.source_address:
        return reading.node_at(host.source_address, host.name)
    name = host.name if host.is_source else to_name(file_name)
    return reading.new_entry("nodes", name if host.is_source or name != host.name else f"{name}-2", {})


def _read_members(reading: ImportResult, group: str, blocks: Sequence[Block], local_node: str) -> None:
    first = blocks[0]
    priority = first.number("priority", 100)
    advert_s = first.duration_s("advert_int", 1)
    peers = [reading.node_at(host_of(line.tokens[0], line.location)) for block in blocks for line in block.lines("unicast_peer")]
    reading.put(("groups", group, "members"), {local_node: {"priority": priority}, **{peer: {} for peer in peers if peer != local_node}})
    for keyword in ("priority", "advert_int", "preempt_delay"):
        if len({block.value(keyword) for block in blocks if block.keyword == "vrrp_instance"}) > 1:
            reading.remark(f"{keyword} of {group}", f"differs between the instances; that of {first.name} is used")
    timing = ImportResult()
    timing.put_lease(group, f"advert_int of {group}", round(first.number("down_timer_adverts", 3) * advert_s, 6), advert_s)
    if not any(block.all("nopreempt") for block in blocks):
        timing.put(("groups", group, "service"), {"preempt": True, "preempt_after": format_duration(first.duration_s("preempt_delay", 1))})
    reading.group_wide[group] = (priority, timing)  # only the host with the highest priority can preempt all others


def _vips(reading: ImportResult, instance: Block) -> Iterator[Value]:
    """Yield one `vip` entry for each interface and label. An address without a prefix length is a host address."""
    addresses_by_interface: dict[tuple[str | None, str | None], list[Value]] = {}
    default = instance.value("interface")
    for line in (*instance.lines("virtual_ipaddress"), *instance.lines("virtual_ipaddress_excluded")):
        address_text, *rest = (resolve_placeholders(token, line.location) for token in line.tokens)
        try:
            address = str(ip_interface(address_text))
        except ValueError:
            raise ConfigurationError(
                (f"{line.location}: expected an IP address with an optional prefix, such as 192.0.2.100/24",)
            ) from None
        tokens = iter(rest)
        options: dict[str, str | None] = {}
        for token in tokens:
            options[token.lower()] = next(tokens, None) if token.lower() in ADDRESS_OPTIONS else None
        addresses_by_interface.setdefault((options.pop("dev", None) or default, options.pop("label", None)), []).append(address)
        if options:
            reading.remark(f"{', '.join(options)} of {address}", NOT_IMPORTED)
    for (interface, label), addresses in addresses_by_interface.items():
        for first in range(0, len(addresses), MAX_ADDRESSES):
            part = addresses[first : first + MAX_ADDRESSES]
            vip: Keys = {"address": part[0] if len(part) == 1 else part}
            yield {"vip": vip | ({"interface": interface} if interface else {}) | ({"label": label} if label else {})}


def _hooks(reading: ImportResult, group: str, blocks: Sequence[Block]) -> Iterator[Value]:
    """Yield one `hook` entry for each VRRP instance or sync group that has notify scripts.

    In keepalived.conf, the words after a script are the user and group that it runs as, so they are not passed to it as arguments.
    """
    for block in blocks:
        hook: Keys = {}
        for line in (line for keyword in HOOKS if (line := block.last(keyword))):
            command, *user = line.arguments
            try:
                args = shlex.split(_escape_dollars(command))
            except ValueError:
                raise ConfigurationError((f"{line.location}: a quote in the command is not closed",)) from None
            hook[HOOKS[line.keyword]] = [*args] if args and args[0].startswith("/") else ["/usr/bin/env", *args]
            runs_as = RUNS_AS.format(user[0] if user else "keepalived's script user")
            reading.warn(f"{line.keyword} of {group}", f"{runs_as}. It is killed after the hook's timeout")
        if hook:
            yield {"hook": hook}


class _Scripts:
    """Turns each tracked script into a check, once."""

    def __init__(self, file: Block, reading: ImportResult) -> None:
        self._scripts = {definition.name: definition for definition in file.all("vrrp_script")}
        self._reading = reading
        self._checks: dict[tuple[str, str], str | None] = {}

    def tracked_by(self, blocks: Sequence[Block]) -> list[Value]:
        """Return the names of the checks for the scripts that these instances track."""
        names = []
        for line in (line for block in blocks for line in block.lines("track_script")):
            name = line.tokens[0]
            options = [option.lower() for option in line.tokens[1:]]
            key = (name, next((option for option in options if option in ("reverse", "noreverse")), ""))
            if key not in self._checks:
                self._checks[key] = self._add(*key)
            self._report_weight(name, options)
            names.append(self._checks[key])
        return [name for name in dict.fromkeys(names) if name is not None]

    def _add(self, name: str, direction: str) -> str | None:
        script = self._scripts.get(name)
        if script is None or (line := script.last("script")) is None:
            self._reading.warn(f"track_script {name}", "not imported, because the file has no such vrrp_script")
            return None
        weight = [token.lower() for definition in script.all("weight")[-1:] for token in definition.tokens]
        self._report_weight(name, weight)
        is_reversed = direction == "reverse" if direction else "reverse" in weight
        command = f"{_escape_dollars(' '.join(line.arguments))} {'&& exit 2; exit 0' if is_reversed else '|| exit 2'}"
        every_s = script.duration_s("interval", 1)
        check: Keys = {
            "type": "exec",
            "command": ["/bin/sh", "-c", command],
            "every": format_duration(every_s),
            "timeout": format_duration(script.duration_s("timeout", every_s)),
            "rise": script.number("rise", 1),
            "fall": script.number("fall", 1),
        }
        added = self._reading.new_entry("checks", name, check)
        self._reading.warn(f"vrrp_script {added}", RUNS_AS.format(script.value("user") or "keepalived's script user"))
        _report_unimported(self._reading, script, SCRIPT_KEYWORDS, added)
        return added

    def _report_weight(self, name: str, options: list[str]) -> None:
        if options[:1] == ["weight"] and options[1:2] != ["0"]:
            self._reading.remark(f"weight of {name}", "ignored; a leader steps down when its check is unhealthy, regardless of priority")


def _escape_dollars(command: str) -> str:
    """Return the command with its dollar signs doubled if quorate.yaml would otherwise expand one."""
    return command.replace("$", "$$") if re.search(r"\$[${]", command) else command


def _report_unimported(reading: ImportResult, block: Block, imported: frozenset[str], owner: str | None) -> None:
    for line in block.children:
        if line.keyword not in imported:
            label = " ".join(line.tokens) if owner is None and (line.children or line.keyword in WARNINGS) else line.keyword
            label += "" if owner is None else f" of {owner}"
            if line.keyword in WARNINGS:
                reading.warn(label, WARNINGS[line.keyword])
            else:
                reading.remark(label, REMARKS.get(line.keyword, NOT_IMPORTED))
