"""Reads the passwords that Redis has now, and those that it would have after a restart. They never leave this node's memory."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from actions.instance import Login
from actions.redis.directives import read_directives
from actions.redis.instance import DEFAULT_USER, RedisInstance
from actions.redis.replication import read_setting
from actions.redis.session import RedisSession

NOPASS = "nopass"


@dataclass(frozen=True, slots=True)
class Passwords:
    """`users` has the SHA-256 of each password of each user, or NOPASS. A user who cannot log in at all is left out."""

    users: Mapping[str, frozenset[str]] = field(repr=False)
    masterauth: str = field(repr=False)

    def accepts(self, login: Login) -> bool:
        return not self.users.get(login.user, frozenset()).isdisjoint((NOPASS, _hash(login.password or "")))


async def running_passwords(session: RedisSession) -> Passwords:
    """Return the passwords of the running server. Raises ActionError."""
    reply = await session.execute("ACL", "LIST")
    lines = [str(line).split(" ") for line in reply] if isinstance(reply, list) else []
    return Passwords(_users({words[1]: words[2:] for words in lines}), await read_setting(session, "masterauth"))


def saved_passwords(instance: RedisInstance) -> Passwords:
    """Return the passwords in redis.conf, its included files and its ACL file. This blocks. Raises ActionError."""
    directives = list(read_directives(instance.config_file, instance.data_dir))
    settings = {name.replace("primary", "master"): arguments[0] for _, name, arguments in directives if arguments}
    default = [NOPASS]
    if acl_file := settings.get("aclfile"):  # it replaces the default user too, whatever `requirepass` says
        directives = list(read_directives(instance.data_dir / acl_file, instance.data_dir))
    elif password := settings.get("requirepass"):
        default = [f">{password}"]
    rules = {arguments[0]: arguments[1:] for _, name, arguments in directives if name == "user" and arguments}
    return Passwords(_users({DEFAULT_USER.user: default} | rules), settings.get("masterauth", ""))


def _users(rules: Mapping[str, Iterable[str]]) -> dict[str, frozenset[str]]:
    return {user: hashes for user, own_rules in rules.items() if (hashes := _hashes(own_rules))}


def _hashes(rules: Iterable[str]) -> frozenset[str]:
    hashes: set[str] = set()
    for rule in rules:
        if rule.lower() in (NOPASS, "reset", "resetpass"):
            hashes = {rule.lower()} & {NOPASS}
        elif rule.startswith((">", "#")):
            hashes = (hashes - {NOPASS}) | {_hash(rule[1:]) if rule[0] == ">" else rule[1:]}
        elif rule.startswith(("<", "!")):
            hashes.discard(_hash(rule[1:]) if rule[0] == "<" else rule[1:])
    return frozenset(hashes)


def _hash(password: str) -> str:
    return hashlib.sha256(password.encode("utf-8", "surrogateescape")).hexdigest()
