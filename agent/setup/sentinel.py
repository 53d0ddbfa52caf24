"""Imports sentinel.conf, handwritten or rewritten by Sentinel. Sentinel keeps managing failover, and quorate routes clients."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from dataclasses import dataclass, field

from agent.configuration.address import is_local_only
from agent.setup.import_result import ImportResult, Keys, ThisHost, Value, host_of
from agent.setup.placeholders import resolve_placeholders
from agent.setup.settings import Settings, integer
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.hosts import with_port
from agent.toolkit.tokens import split_tokens

SENTINEL_PORT = 26379
STILL_APPLIES = "remains in effect, because Sentinel keeps managing failover"
REMARKS: Mapping[str, str] = {
    **dict.fromkeys(("myid", "config-epoch", "leader-epoch", "current-epoch"), ""),
    **dict.fromkeys(("auth-user", "auth-pass"), "also used to check the Redis servers, and to pause writes in a switchover"),
    "notification-script": "can stay; have it also call `quorate sentinel-event` (config/examples/redis-sentinel)",
    "client-reconfig-script": "Sentinel keeps running it; remove it if vip, dns or hook under follows_leader replaces it",
}
WARNINGS: Mapping[str, str] = {
    "include": "not followed; append the included settings to a copy of the file",
    "tls-ca-cert-dir": "not imported; set sentinel.tls.ca to a file of CA certificates",
    **dict.fromkeys(("tls-key-file-pass", "tls-client-key-file-pass"), "not imported; sentinel.tls.key must not have a passphrase"),
}
SINGLE_VALUE_KEYS = frozenset(
    {
        *("port", "requirepass", "aclfile", "tls-port", "tls-auth-clients", "tls-ca-cert-file"),
        *("tls-cert-file", "tls-key-file", "tls-client-cert-file", "tls-client-key-file"),
        *("sentinel announce-ip", "sentinel announce-port", "sentinel sentinel-user", "sentinel sentinel-pass"),
    }
)


@dataclass(slots=True)
class _Master:
    """The servers of one monitored master, beginning with the master, and the other Sentinels."""

    servers: list[tuple[str, int]] = field(default_factory=list)
    sentinels: list[tuple[str, int]] = field(default_factory=list)
    is_monitored: bool = False


@dataclass(slots=True)
class _File:
    """The parsed file. `users` has the ACL rules of each user, and `options` the names of all other `sentinel` directives."""

    masters: dict[str, _Master] = field(default_factory=dict)
    values: dict[str, str] = field(default_factory=dict)
    users: dict[str, list[str]] = field(default_factory=dict)
    options: dict[str, None] = field(default_factory=dict)
    logins: dict[tuple[str, str], str] = field(default_factory=dict)
    """The values of auth-user and auth-pass, by directive and master."""

    def add(self, tokens: list[str], location: str) -> None:
        length = 2 if tokens[0].lower() == "sentinel" else 1
        key = " ".join(tokens[:length]).lower()
        values = tokens[length:]
        if key in ("sentinel monitor", "sentinel known-replica", "sentinel known-slave", "sentinel known-sentinel"):
            self._add_server(key, values, location)
        elif key in SINGLE_VALUE_KEYS and len(values) != 1:
            raise ConfigurationError((f"{location}: {key} takes exactly one value, and no comment after it",))
        elif key in SINGLE_VALUE_KEYS or key in WARNINGS or key == "bind":
            self.values[key] = " ".join(values)
        elif key == "user" and values:
            self.users[values[0]] = values[1:]
        elif key.startswith("sentinel "):
            self.options[key.removeprefix("sentinel ")] = None
            if key in ("sentinel auth-user", "sentinel auth-pass") and len(values) == 2:
                self.logins[key, values[0]] = values[1]

    def _add_server(self, key: str, values: list[str], location: str) -> None:
        if len(values) < 3:
            raise ConfigurationError((f"{location}: expected {key} NAME ADDRESS PORT{' QUORUM' if key == 'sentinel monitor' else ''}",))
        master = self.masters.setdefault(resolve_placeholders(values[0], location), _Master())
        server = (host_of(values[1], location), integer(values[2], location))
        if key == "sentinel monitor":
            master.servers.insert(0, server)
            master.is_monitored = True
        else:
            (master.sentinels if key == "sentinel known-sentinel" else master.servers).append(server)


def read(text: str, host: ThisHost) -> ImportResult:
    """Import one Sentinel's file. Raises ConfigurationError with one line."""
    file = _parse(text)
    reading = ImportResult()
    settings = Settings(file.values)
    tls_port = settings.number("tls-port", 0)
    listen_port = tls_port or settings.number("port", SENTINEL_PORT)
    port = settings.number("sentinel announce-port", 0) or listen_port
    address = _local_address(settings, host)
    if address is None and host.is_source:
        address = "127.0.0.1"
        if not all(is_local_only(entry) for master in file.masters.values() for entry, _ in master.servers):
            reading.warn("bind", "the file does not give this Sentinel's address, so 127.0.0.1 is assumed; set it with --address")
    local_sentinel = [] if address is None else [(address, port)]
    section = _login(file, settings, reading) | ({"tls": _tls(settings)} if tls_port else {})
    for name, master in file.masters.items():
        group = reading.new_entry("groups", name, {"engine": "sentinel"})
        reading.add_members(group, master.servers, {host.address: host.name} if host.address else {}, "redis")
        sentinels: list[Value] = [with_port(*entry) for entry in dict.fromkeys((*local_sentinel, *master.sentinels))]
        reading.put(("groups", group, "sentinel"), {"sentinels": sentinels, "master": name, **section})
        reading.sentinel_ports[group] = {"port": tls_port, "tls": _server_tls(settings)} if tls_port else {"port": listen_port}
        reading.sentinel_ports[group] |= _listen_address(settings)
        user, password = (file.logins.get((f"sentinel auth-{key}", name)) for key in ("user", "pass"))
        with contextlib.suppress(ConfigurationError):  # a placeholder here only means that no checks are generated
            reading.redis_access[group] = ({"user": user} if user else {}) | reading.password(f"{group}-redis", password or None)
            if password:
                reading.put(("groups", group, "sentinel", "redis"), dict(reading.redis_access[group]))
    for option in file.options:
        if sentence := REMARKS.get(option, STILL_APPLIES):
            reading.remark(f"sentinel {option}", sentence)
    for key, sentence in WARNINGS.items():
        if settings.has(key):
            reading.warn(key, sentence)
    return reading


def _parse(text: str) -> _File:
    file = _File()
    for number, line in enumerate(text.split("\n"), 1):
        try:
            if not line.lstrip().startswith("#") and (tokens := split_tokens(line)):
                file.add(tokens, f"line {number}")
        except ValueError as error:
            raise ConfigurationError((f"line {number}: {error}",)) from None
    if not file.masters or not all(master.is_monitored for master in file.masters.values()):
        raise ConfigurationError(("a `sentinel monitor` line is missing; sentinel.conf must have one for each master",))
    return file


def _listen_address(settings: Settings) -> Keys:
    """Return the key `listen` if the Sentinel does not listen on all addresses. A network address is preferred to loopback."""
    bound = [entry.lstrip("-") for entry in settings.texts("bind")]
    if not bound or {"*", "::*", "::", "0.0.0.0"}.intersection(bound):  # noqa: S104 - only compared
        return {}
    return {"listen": next((entry for entry in bound if not is_local_only(entry)), bound[0])}


def _local_address(settings: Settings, host: ThisHost) -> str | None:
    bind_addresses = (entry.lstrip("-") for entry in settings.texts("bind"))
    bound = [entry for entry in bind_addresses if entry not in ("*", "::*") and not is_local_only(entry)]
    if announced := settings.text("sentinel announce-ip"):
        return host_of(announced, "sentinel announce-ip")
    return host_of(bound[0], "bind") if bound and host.source_address not in bound else host.source_address


def _login(file: _File, settings: Settings, reading: ImportResult) -> Keys:
    """Return the keys for logging in to the Sentinels.

    The default user is preferred, then the user with which the Sentinels log in to each other, then any other user.
    """
    passwords = {
        user: next((rule[1:] for rule in reversed(rules) if rule.startswith(">")), None)
        for user, rules in file.users.items()
        if "on" in map(str.lower, rules)
    }
    is_default_on = "default" in passwords or "default" not in file.users
    candidates = [
        ("default", (passwords.get("default") or settings.verbatim("requirepass")) if is_default_on else None),
        (settings.text("sentinel sentinel-user") or "default", settings.verbatim("sentinel sentinel-pass")),
    ]
    needs_no_password = is_default_on and "nopass" in file.users.get("default", ["nopass"]) and not settings.verbatim("aclfile")
    for user, password in candidates if needs_no_password else [*candidates, *passwords.items()]:
        if password:
            if (user, password) not in candidates:
                reading.remark(
                    f"user {user}", "quorate logs in to the Sentinels as this user; check that it may run SENTINEL and SUBSCRIBE"
                )
            return ({} if user == "default" else {"user": user}) | reading.password("sentinel", password)
    if not needs_no_password:
        setting = "aclfile" if settings.has("aclfile") else "user"
        reading.warn(setting, "the file has no password for this Sentinel; if it needs one, set sentinel.user and sentinel.password_file")
    return {}


def _tls(settings: Settings) -> Keys:
    files = {"ca": "tls-ca-cert-file"}
    if (settings.text("tls-auth-clients") or "yes").lower() != "no":
        prefix = "tls-client" if settings.has("tls-client-cert-file") else "tls"
        files |= {"cert": f"{prefix}-cert-file", "key": f"{prefix}-key-file"}
    return {key: path for key, directive in files.items() if (path := settings.text(directive))}


def _server_tls(settings: Settings) -> Keys:
    files = {"cert": "tls-cert-file", "key": "tls-key-file"}
    if (settings.text("tls-auth-clients") or "yes").lower() == "yes":
        files["client_ca"] = "tls-ca-cert-file"
    return {key: path for key, directive in files.items() if (path := settings.text(directive))}
