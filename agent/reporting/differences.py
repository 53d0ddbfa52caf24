"""Finds how a member differs from a leader in what replication does not copy, and which differences would harm the clients. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass

from agent.decision.settings import DIGEST_PREFIX, rule_digests
from agent.decision.view import AclUser, Inventory, NamedFile, RedisAccess, RuleTraits
from agent.reporting.inventories import DEFAULT, differing_settings
from agent.toolkit.text import abridged

MAX_LISTED = 5
READ_ONLY = "default_transaction_read_only"
RENAME_COMMAND = "rename-command"
LOCKS_OUT = "reject some clients"
LIMITS = {
    "maxmemory": "evict keys or refuse writes",
    "maxclients": LOCKS_OUT,
    "databases": LOCKS_OUT,
    "proto-max-bulk-len": "reject large values",
}
"""What a Redis primary may do if the limit is too low."""
MAX_USED_SHARE = 0.8


@dataclass(frozen=True, slots=True)
class Difference:
    """`name` and `subject` are those of the precondition's result."""

    name: str
    subject: str
    sentence: str
    remedy: str
    harm: str = ""
    """What the member may do as the primary, if that loses data or locks clients out."""
    is_ranked: bool = True
    """False if the member has all that the leader has, or is ahead of it in a rolling change."""
    awaits_reload: bool = False
    """Whether it comes from quorate.yaml, which the hosts reload one after another."""


@dataclass(frozen=True, slots=True)
class Pair:
    """A leader and a member, each with its inventory."""

    leader: str
    primary: Inventory
    member: str
    standby: Inventory
    own_parameters: Collection[str] = ()
    """The settings that quorate.yaml gives one of the two alone."""
    has_own_rules: bool = False
    node_hosts: Collection[str] = ()
    """The digests of the nodes' own addresses."""
    other_standbys: Sequence[Inventory] = ()

    def describe(self, what: str, on_leader: str, on_member: str, more: Mapping[str, str] | None = None, otherwise: str = "") -> str:
        parts = {f"only on {self.leader}": on_leader, f"only on {self.member}": on_member, **(more or {})}
        details = "; ".join(f"{label}: {text}" for label, text in parts.items() if text) or otherwise
        return details and f"{what} between {self.leader} and {self.member} ({details})"


def differences(pair: Pair) -> list[Difference]:
    """Return the differences that quorate.yaml does not declare, the harmful ones first. What is unknown does not differ."""
    found = (entry for compare in (_settings, _files, _commands, _rules, different_users, _modules, _versions) for entry in compare(pair))
    return sorted(found, key=lambda entry: (not entry.harm, not entry.is_ranked))


def _listed(items: Collection[str] | Collection[int]) -> str:
    return abridged(sorted(items), MAX_LISTED)


# ------------------------------------------------------------------ settings


def _settings(pair: Pair) -> Iterator[Difference]:
    primary = pair.primary
    standby = pair.standby
    if (READ_ONLY, "on") in (standby.settings or ()):
        remedy = "Remove the setting, and reload Postgres. A standby is read-only without it"
        yield Difference("postgres_writable", "", f"{pair.member} has {READ_ONLY} = on", remedy, "refuse writes")
    if not standby.settings_digest or primary.settings_digest in ("", standby.settings_digest):
        return
    remedy = "Set the same value on every member, or declare the difference (docs/preconditions.md#comparison-of-the-members)"
    if primary.settings is None and not pair.own_parameters:
        yield Difference("same_settings", "", f"settings differ between {pair.leader} and {pair.member}", remedy)
    for name, values in differing_settings({pair.leader: primary, pair.member: standby}).items():
        if name == READ_ONLY or name.lower() in pair.own_parameters:
            continue
        wanted, value = values.values()
        shown = (
            f"{node}: value {number}" if text.startswith(DIGEST_PREFIX) else f"{node}: {text}"
            for number, (node, text) in enumerate(values.items(), 1)
        )
        is_ahead = _has_restarted_for(pair, name) or (name in LIMITS and _limit(value) > _limit(wanted))
        yield Difference(
            "same_settings",
            name,
            f"{name} differs between members ({'; '.join(shown)})",
            remedy,
            harm="" if is_ahead else _harm_of_setting(pair, name, wanted, value),
            is_ranked=not is_ahead,
            awaits_reload=name in (*primary.declared_settings, *standby.declared_settings),
        )


def _has_restarted_for(pair: Pair, item: str) -> bool:
    return item in pair.primary.pending_restart and item not in pair.standby.pending_restart


def _harm_of_setting(pair: Pair, name: str, wanted: str, value: str) -> str:
    """A value that every standby has is taken for a rolling change, provided that the leader's present load fits."""
    is_shared = all((name, value) in (other.settings or ()) for other in pair.other_standbys)
    if name in LIMITS:
        is_tolerable = is_shared or name == "maxclients"  # Redis lowers that by itself to fit the limit of open files
        return "" if is_tolerable and _has_room(pair, name) else LIMITS[name]
    if name == "maxmemory-policy" and wanted.partition("-")[0] != value.partition("-")[0]:
        is_unlimited = ("maxmemory", "0") in (pair.standby.settings or ())
        return "" if is_unlimited or (is_shared and _has_room(pair, "maxmemory")) else LIMITS["maxmemory"]
    if (name, value) == ("ssl", DEFAULT):
        return "reject clients that require TLS"
    if (name, wanted) == ("wal_level", "logical") and pair.primary.logical_slots:
        return "reject the consumers of logical replication"
    return ""


def _has_room(pair: Pair, name: str) -> bool:
    return dict(pair.primary.usage).get(name, 0) <= MAX_USED_SHARE * _limit(dict(pair.standby.settings or ()).get(name, ""))


def _limit(value: str) -> float:
    return float(value) if value.isdecimal() and value != "0" else float("inf")


def _files(pair: Pair) -> Iterator[Difference]:
    """A file that only one of the two uses shows as a different setting or rule."""
    own_files = {file.setting: file for file in pair.standby.files or ()}
    for wanted in pair.primary.files or ():
        present = own_files.get(wanted.setting)
        if present is None or wanted.setting in pair.own_parameters:
            continue
        missing = _surplus(wanted, present)
        extra = _surplus(present, wanted)
        if not missing and not extra:
            continue
        is_listed = 0 not in (*missing, *extra)
        noun = {"ident_file": "line", "ssl_crl_file": "list"}.get(wanted.setting, "certificate")
        numbers = (f"{noun}{'s' if len(found) > 1 else ''} {_listed(found)}" if found and is_listed else "" for found in (missing, extra))
        yield Difference(
            "same_settings",
            f"{wanted.setting} contents",
            pair.describe(f"the contents of {wanted.setting} differ", next(numbers), next(numbers), otherwise="compare the two files"),
            "Copy the entries to every member, and reload the server",
            harm=LOCKS_OUT if missing and is_listed and wanted.admits_clients else "",
            is_ranked=bool(missing),
        )


def _surplus(file: NamedFile, other: NamedFile) -> list[int]:
    digests = {digest for _, digest in other.entries}
    return [number for number, digest in file.entries if digest not in digests]


def _commands(pair: Pair) -> Iterator[Difference]:
    """The commands that only a newer version has are left to `_versions`."""
    on_leader = pair.primary.disabled_commands
    on_member = pair.standby.disabled_commands
    if on_leader is None or on_member is None or on_leader == on_member:
        return
    missing = {name.upper() for name in on_member if name not in on_leader}
    extra = {name.upper() for name in on_leader if name not in on_member}
    is_ahead = _has_restarted_for(pair, RENAME_COMMAND)
    yield Difference(
        "same_settings",
        RENAME_COMMAND,
        pair.describe("the commands differ", _listed(missing), _listed(extra)),
        f"Give every member the same `{RENAME_COMMAND}` lines, and restart Redis",
        harm="reject those commands" if missing and not is_ahead else "",
        is_ranked=not is_ahead,
    )


# ------------------------------------------------------------------ pg_hba.conf


def _rules(pair: Pair) -> Iterator[Difference]:
    if not pair.primary.access_rules or rule_digests(pair.primary) == rule_digests(pair.standby):
        return
    has_traits = bool(pair.primary.rule_traits and pair.standby.rule_traits)
    wanted, present = (_compared_rules(pair, inventory) for inventory in (pair.primary, pair.standby))
    if list(wanted) == list(present) or (pair.has_own_rules and not has_traits):
        return
    missing = [rule for digest, rule in wanted.items() if digest not in present]
    extra = [rule for digest, rule in present.items() if digest not in wanted]
    stricter = [traits for _, traits in missing if not traits.is_reject] + [traits for _, traits in extra if traits.is_reject]
    harmful = [traits for traits in stricter if has_traits and traits.host not in pair.node_hosts]
    decisive = harmful or [traits for _, traits in missing + extra]
    yield Difference(
        "same_pg_hba",
        pair.member,
        pair.describe("pg_hba.conf differs", _lines(missing), _lines(extra), otherwise="the same rules in a different order"),
        "Copy the rules to every member, and reload Postgres",
        harm=LOCKS_OUT if harmful else "",
        is_ranked=bool(missing or stricter or not extra),
        awaits_reload=bool(decisive) and all(traits.is_declared for traits in decisive),
    )


def _compared_rules(pair: Pair, inventory: Inventory) -> dict[str, tuple[int, RuleTraits]]:
    rules = zip(inventory.access_rules, inventory.rule_traits or [RuleTraits()] * len(inventory.access_rules), strict=False)
    return {digest: (line, traits) for (line, digest), traits in rules if not (pair.has_own_rules and traits.is_declared)}


def _lines(rules: Sequence[tuple[int, RuleTraits]]) -> str:
    return f"line{'s' if len(rules) > 1 else ''} {_listed([line for line, _ in rules])}" if rules else ""


# ------------------------------------------------------------------ users, modules and versions


def different_users(pair: Pair) -> Iterator[Difference]:
    primary = pair.primary.redis
    replica = pair.standby.redis
    if primary is None or replica is None or primary.problem or replica.problem or primary.digest == replica.digest:
        return
    remedy = "Run the same `ACL SETUSER` on every member, and save it with `ACL SAVE` or `CONFIG REWRITE`"
    has_same_key = primary.key_id == replica.key_id or None in (primary.key_id, replica.key_id)
    if primary.users is None or replica.users is None:
        if has_same_key:
            sentence = pair.describe("ACL users differ", "", "", otherwise="compare ACL LIST on both")
            yield Difference("same_users", pair.member, sentence, remedy)
        return
    wanted, present = ({user.name: user for user in users} for users in (primary.users, replica.users))
    common = wanted.keys() & present.keys()
    passwords = [name for name in common if has_same_key and wanted[name].login_digest != present[name].login_digest]
    rules = [name for name in common if wanted[name].rules_digest != present[name].rules_digest]
    changes = {"different passwords": _listed(passwords), "different rules": _listed(rules)}
    if sentence := pair.describe("ACL users differ", _listed(wanted.keys() - common), _listed(present.keys() - common), changes):
        kept = (name for name in wanted if not _has_restarted_for(pair, f"user {name}"))
        is_harmful = any(_is_locked_out(wanted[name], present.get(name), has_same_key=has_same_key) for name in kept)
        lacks_password = any(set(wanted[name].logins or ()) - set(present[name].logins or ()) for name in passwords)
        yield Difference("same_users", pair.member, sentence, remedy, LOCKS_OUT if is_harmful else "", lacks_password or bool(rules))


def _is_locked_out(wanted: AclUser, present: AclUser | None, *, has_same_key: bool) -> bool:
    """One password in common is enough, as during a rotation."""
    if present is None:
        return wanted.logins != ()
    if not wanted.logins or present.logins is None or "nopass" in present.logins:
        return False
    return not present.logins or (has_same_key and set(wanted.logins).isdisjoint(present.logins))


def _modules(pair: Pair) -> Iterator[Difference]:
    wanted, present = ((inventory.redis or RedisAccess()).modules for inventory in (pair.primary, pair.standby))
    if wanted is None or present is None or wanted == present:
        return
    needed, loaded = ({name: int(version) for name, _, version in (item.rpartition(" ") for item in items)} for items in (wanted, present))
    is_missing = bool(needed.keys() - loaded.keys()) and not _has_restarted_for(pair, "loadmodule")
    yield Difference(
        "same_modules",
        pair.member,
        pair.describe("modules differ", _listed({*wanted} - {*present}), _listed({*present} - {*wanted})),
        "Load the same modules on every member",
        harm="reject the module's commands and data" if is_missing else "",
        is_ranked=any(loaded.get(name, version) < version for name, version in needed.items()),
    )


def _versions(pair: Pair) -> Iterator[Difference]:
    """A newer standby is the first step of an upgrade."""
    cannot_load = () < pair.standby.redis_release < pair.primary.redis_release
    if () < pair.standby.server_version < pair.primary.server_version:
        wanted, present = (".".join(map(str, inventory.server_version)) for inventory in (pair.primary, pair.standby))
        sentence = f"the server's version is {wanted} on {pair.leader} and {present} on {pair.member}"
        harm = "be unable to load the data" if cannot_load else ""
        yield Difference("same_version", pair.member, sentence, "Upgrade and restart the older server", harm)
