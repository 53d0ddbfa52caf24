"""Imports sentinel.conf, handwritten or rewritten by Sentinel. Sentinel keeps managing failover, and quorate routes clients."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from agent.setup.reading import Reading, Value, name_at, name_of, node_at, with_port
from agent.setup.words import words_of
from agent.toolkit.errors import ConfigurationError

SENTINEL_PORT = 26379
DECIDES = "remains in effect, because Sentinel keeps managing failover"
INSTEAD: Mapping[str, str] = {
    "auth-user": "applies to the Redis servers; quorate queries only Sentinel",
    "auth-pass": "applies to the Redis servers; quorate queries only Sentinel",
    "notification-script": "can stay; have it also call `quorate sentinel-event` (config/examples/redis-sentinel)",
    "client-reconfig-script": "use vip, dns or hook under follows_leader instead",
}


@dataclass(slots=True)
class _Master:
    """A master and who is known beside it."""

    address: tuple[str, int]
    replicas: list[tuple[str, int]] = field(default_factory=list)
    sentinels: list[tuple[str, int]] = field(default_factory=list)


def read(text: str, address: str | None = None, node: str | None = None) -> Reading:
    """What it says. `address` and `node`: of its host, where they are known. Raises ConfigurationError with one line."""
    masters: dict[str, _Master] = {}
    own: dict[str, list[str]] = {}
    others: dict[str, list[str]] = {}
    for number, line in enumerate(text.splitlines(), 1):
        words = words_of(line) if not line.lstrip().startswith("#") else []
        match [word.lower() if place < 2 else word for place, word in enumerate(words)]:
            case ["sentinel", "monitor", name, host, port, *_] if port.isdecimal():
                masters[name] = _Master((host, int(port)))
            case ["sentinel", "monitor", *_]:
                raise ConfigurationError((f"line {number}: expected sentinel monitor NAME ADDRESS PORT QUORUM",))
            case ["sentinel", "known-replica" | "known-slave", name, host, port, *_] if name in masters and port.isdecimal():
                masters[name].replicas.append((host, int(port)))
            case ["sentinel", "known-sentinel", name, host, port, *_] if name in masters and port.isdecimal():
                masters[name].sentinels.append((host, int(port)))
            case ["sentinel", "announce-ip", announced]:
                address = announced
            case ["sentinel", what, *_]:
                others.setdefault(what, []).append(f"sentinel {what}")
            case [key, *values]:
                own[key] = values
    if not masters:
        raise ConfigurationError(("no `sentinel monitor` line found; sentinel.conf must have one",))
    return _reading(masters, own, others, address or _bound(own), node)


def _reading(
    masters: Mapping[str, _Master], own: Mapping[str, list[str]], others: Mapping[str, list[str]], here: str | None, own_name: str | None
) -> Reading:
    reading = Reading()
    tls_port = _port(own, "tls-port")
    port = tls_port or _port(own, "port") or SENTINEL_PORT
    for name, master in masters.items():
        group = ("groups", name_of(name))
        reading.put((*group, "engine"), "sentinel")
        for host, own_port in (master.address, *master.replicas):
            node = own_name if own_name and host == here else name_at(host, "redis")
            reading.put(("nodes", node), node_at(host))
            reading.put((*group, "members", node), {"port": own_port})
        sentinels: list[Value] = [with_port(*each) for each in master.sentinels]
        reading.put((*group, "sentinel", "sentinels"), [with_port(here or "127.0.0.1", port), *sentinels])
        reading.put((*group, "sentinel", "master"), name)
        if tls_port:
            reading.put((*group, "sentinel", "tls"), _tls(own))
        if here is None:
            reading.remark("port", "the file does not give this Sentinel's address; replace 127.0.0.1 with it")
    for what in others:
        if what not in ("myid", "config-epoch", "leader-epoch", "current-epoch"):
            reading.remark(f"sentinel {what}", INSTEAD.get(what, DECIDES))
    if "requirepass" in own:
        place = reading.keep_secret("sentinel.password", own["requirepass"][0])
        for name in masters:
            reading.put(("groups", name_of(name), "sentinel", "password_file"), place)
    return reading


def _port(own: Mapping[str, list[str]], key: str) -> int:
    said = (own.get(key) or [""])[0]
    return int(said) if said.isdecimal() else 0


def _bound(own: Mapping[str, list[str]]) -> str | None:
    """The address it listens on, where that is one that others reach."""
    return next((each for each in own.get("bind", ()) if each.strip("-*") not in ("", "0.0.0.0", "::", "127.0.0.1", "::1")), None)  # noqa: S104


def _tls(own: Mapping[str, list[str]]) -> Value:
    files = {"ca": "tls-ca-cert-file"}
    if (own.get("tls-auth-clients") or ["yes"])[0] != "no":
        files |= {"cert": "tls-cert-file", "key": "tls-key-file"}
    return {ours: own[theirs][0] for ours, theirs in files.items() if own.get(theirs)}
