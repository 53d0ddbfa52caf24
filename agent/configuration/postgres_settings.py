"""Validates `postgres.parameters` and `postgres.pg_hba` as far as that is possible without a server. Pure."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from dataclasses import dataclass
from ipaddress import ip_address

from actions.postgres.minimum_settings import MINIMUM_SETTING_LABELS
from agent.configuration.address import is_ip_address, is_local_only
from agent.configuration.model import Group
from agent.configuration.parsing.document import Path, Problem
from agent.configuration.sections.instances import Postgres

RELOADABLE_KEYS = ("parameters", "pg_hba", "durability_exceptions")
COMMIT_SETTING = "synchronous_commit"
MAX_VALUE_LENGTH = 4000
_NAME = re.compile(r"[A-Za-z_]\w*(\.[A-Za-z_]\w*)*", re.ASCII)
_OWNED = {
    **dict.fromkeys(("primary_conninfo", "primary_slot_name"), "quorate sets it on each standby"),
    "synchronous_standby_names": "quorate sets it; use `durability`",
    **dict.fromkeys(("synchronized_standby_slots", "sync_replication_slots"), "quorate sets it; use `logical_slots`"),
    **dict.fromkeys(("promote_trigger_file", "trigger_file"), "only quorate may promote a member"),
    "hot_standby": "quorate needs it to be on",
    "port": "quorate connects to `port`; change it there and in postgresql.conf",
    "unix_socket_directories": "quorate connects to `socket_dir`; change it there and in postgresql.conf",
    **dict.fromkeys(
        ("data_directory", "config_file", "hba_file", "ident_file"), "it locates the server's files; set it in postgresql.conf"
    ),
    **dict.fromkeys(("include", "include_dir", "include_if_exists"), "it is not a setting; write it in postgresql.conf"),
}
_ONE_FOR_EACH_MEMBER = ("max_wal_senders", "max_replication_slots")
"""Each standby uses one of each, and a base backup one more."""
_OFF = ("off", "of", "0", "n", "no", "f", "fa", "fal", "fals", "false")
"""Postgres accepts any unambiguous prefix of a Boolean value."""
MIN_TIMEOUT_MS = 100
_SESSION_TIMEOUTS = ("statement_timeout", "transaction_timeout", "idle_in_transaction_session_timeout", "idle_session_timeout")
_SHORT_DURATION = re.compile(r"([0-9]*\.?[0-9]+) *(us|ms|s|)")
_MILLISECONDS = {"us": 0.001, "ms": 1, "": 1, "s": 1000}
_CONNECTION_TYPES = ("local", "host", "hostssl", "hostnossl", "hostgssenc", "hostnogssenc")
_PASSWORD_METHODS = ("scram-sha-256", "md5", "password")


def value_text(value: str | int | bool) -> str:
    if isinstance(value, bool):
        return "on" if value else "off"
    return str(value)


def durability_risk(name: str, value: str, *, is_synchronous: bool) -> str:
    """Return how this value of a setting endangers acknowledged commits, or "". `is_synchronous` means `durability: sync`."""
    key = name.lower()
    word = value.strip().lower()
    if key == COMMIT_SETTING and is_synchronous and word in (*_OFF, "local", "remote_write"):
        return "commits do not wait for the standby's disk, and a failover can lose them"
    if key == "fsync" and word in _OFF:
        return "a power failure can lose acknowledged commits"
    if key == "full_page_writes" and word in _OFF:
        return "a power failure can corrupt pages, and a diverged member cannot be rewound"
    return ""


def lockout_risk(name: str, value: str, address: str | None) -> str:
    """Return how this value would keep clients from a member that must listen on `address`, or ""."""
    key = name.lower()
    word = value.strip().lower()
    if key == "listen_addresses" and address is not None and lacks_address(value, address):
        return f"no other node could connect after the next restart, because it lacks {address}. Use `*`, or set it for each member"
    if (key, word) == ("default_transaction_isolation", "serializable"):
        return "a standby would refuse every query. Set it for the application's role or database instead"
    duration = _SHORT_DURATION.fullmatch(word) if key in _SESSION_TIMEOUTS else None
    if duration is not None and 0 < float(duration[1]) * _MILLISECONDS[duration[2]] < MIN_TIMEOUT_MS:
        return f"ordinary sessions would fail with less than {MIN_TIMEOUT_MS}ms. A number without a unit means milliseconds"
    return ""


def lacks_address(listen_addresses: str, address: str) -> bool:
    """Return whether a server with this `listen_addresses` certainly does not listen on `address`. Names are not resolved."""
    entries = filter(None, (entry.strip().strip('"').lower() for entry in listen_addresses.split(",")))
    return not any(_may_cover(entry, address) for entry in entries)


def _may_cover(entry: str, address: str) -> bool:
    if is_ip_address(entry) and ip_address(entry).is_unspecified:
        return not is_ip_address(address) or ip_address(entry).version == ip_address(address).version
    if is_ip_address(entry) and is_ip_address(address):
        return ip_address(entry) == ip_address(address)
    return is_local_only(address) or not is_local_only(entry)


def parameter_refusal(name: str, value: str) -> str:
    """Return why quorate.yaml may not set this parameter, or ""."""
    key = name.lower()
    if not _NAME.fullmatch(name):
        return "expected the name of a Postgres setting, such as shared_buffers"
    if key in _OWNED:
        return f"this setting cannot be set here, because {_OWNED[key]}"
    if key.startswith(("recovery_target", "quorate.")):
        return "this setting cannot be set here, because quorate sets it at each start"
    if (key, value.lower()) == ("wal_level", "minimal"):
        return "this value would make replication impossible"
    if not value.isprintable() or len(value) > MAX_VALUE_LENGTH:
        return f"expected one line with at most {MAX_VALUE_LENGTH} characters"
    return ""


def _limit_refusal(group: Group, node: str, name: str, value: str) -> str:
    """Return why this value would keep a standby of the group from replicating, or ""."""
    key = name.lower()
    if key in MINIMUM_SETTING_LABELS and _is_own_parameter(group, node, name):
        return "a standby cannot run with a lower value than its primary; set it for all members, in `postgres.parameters`"
    if key in _ONE_FOR_EACH_MEMBER and re.fullmatch("[0-9]{1,9}", value) and int(value) < len(group.members):
        return f"expected at least {len(group.members)}: one for each standby, and one for a base backup"
    return ""


def _is_own_parameter(group: Group, node: str, name: str) -> bool:
    own = group.members[node].extra_values.get("parameters")
    return isinstance(own, dict) and name in own


def parameter_path(group_name: str, group: Group, node: str, name: str) -> Path:
    """Return where the file sets this parameter for the member."""
    is_own = _is_own_parameter(group, node, name)
    return ("groups", group_name, *(("members", node) if is_own else ("postgres",)), "parameters", name)


def rules_path(group_name: str, group: Group, node: str) -> Path:
    """Return where the file sets the member's pg_hba rules."""
    is_own = "pg_hba" in group.members[node].extra_values
    return ("groups", group_name, *(("members", node) if is_own else ("postgres",)), "pg_hba")


def settings_problems(group_name: str, group: Group, node: str, instance: Postgres) -> Iterator[Problem]:
    """Yield the errors in one member's parameters and rules."""
    for name, value in instance.parameters.items():
        if refusal := parameter_refusal(name, value_text(value)) or _limit_refusal(group, node, name, value_text(value)):
            yield Problem(parameter_path(group_name, group, node, name), refusal)
    earlier: list[_Rule] = []
    for index, text in enumerate(instance.pg_hba):
        path = (*rules_path(group_name, group, node), index)
        rule = _parse_rule(text)
        if rule is None:
            yield Problem(path, "expected one line of pg_hba.conf, such as: host app app 192.0.2.0/24 scram-sha-256")
            continue
        if refusal := _lockout(rule, earlier, instance):
            yield Problem(path, refusal)
        earlier.append(rule)


@dataclass(frozen=True, slots=True)
class _Rule:
    is_local: bool
    databases: tuple[str, ...]
    users: tuple[str, ...]
    is_for_any_address: bool
    method: str

    def covers(self, database: str, user: str) -> bool:
        return bool({"all", database} & set(self.databases)) and bool({"all", user} & set(self.users))


def _parse_rule(text: str) -> _Rule | None:
    """Return the rule, or None if the text is not one. Postgres validates the rest when the rule is applied."""
    try:
        words = shlex.split(re.sub(r",\s+", ",", text).replace("'", "_"), comments=True)
    except ValueError:
        return None
    if not text.replace("\t", " ").isprintable() or len(words) < 4 or words[0] not in _CONNECTION_TYPES:
        return None
    is_local = words[0] == "local"
    method = next((word for word in reversed(words[3 if is_local else 4 :]) if "=" not in word), None)
    if method is None:
        return None
    is_for_any_address = words[0] == "host" and words[3] in ("all", "0.0.0.0/0")
    return _Rule(is_local, tuple(words[1].split(",")), tuple(words[2].split(",")), is_for_any_address, method)


def _lockout(rule: _Rule, earlier: list[_Rule], instance: Postgres) -> str:
    """Return how the rule would lock quorate out, or ""."""
    admin = instance.admin
    if rule.is_local:
        is_first_match = not any(other.is_local and other.covers(instance.database, admin.user) for other in earlier)
        has_password = admin.password is not None or admin.password_file is not None
        is_usable = rule.method in ("trust", "peer", "ident") or (has_password and rule.method in _PASSWORD_METHODS)
        if rule.covers(instance.database, admin.user) and is_first_match and not is_usable:
            return f"this rule would lock quorate's admin role out of the socket; put `local all {admin.user} peer` before it"
        return ""
    if rule.method != "reject" or any(
        not other.is_local and other.method != "reject" and other.users == rule.users != ("all",) for other in earlier
    ):
        return ""
    for login in filter(None, (instance.monitor, instance.replication, instance.rewind)):
        if login.user in rule.users:
            return f"this rule rejects {login.user}, the role with which quorate logs in; remove it, or first admit that role"
    if rule.is_for_any_address and rule.covers("all", "all") and all(other.is_local or other.method == "reject" for other in earlier):
        return "this rule would lock out every client, including quorate; put the rules that admit clients before it"
    return ""
