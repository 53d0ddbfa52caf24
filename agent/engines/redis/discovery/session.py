"""The commands of one client. They only read, and follow Redis Sentinel's replies in the fields that client libraries use. No I/O."""

from __future__ import annotations

import fnmatch
import hashlib
import hmac
import operator
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from agent.engines.redis.discovery.protocol import Push, Status, Value
from agent.engines.redis.discovery.topology import Address, Topology

SWITCH_MASTER = b"+switch-master"
REPLICA_CHANGED = b"+slave"
REDIS_VERSION = "7.0.0"
"""The version whose commands this server answers. Clients choose their commands by it."""
MAX_SUBSCRIPTIONS = 64
MAX_CHANNEL_BYTES = 128

OK = Status("OK")
_WITHOUT_LOGIN = (b"auth", b"hello", b"quit")
_WHILE_SUBSCRIBED = (b"subscribe", b"unsubscribe", b"psubscribe", b"punsubscribe", b"ping", b"quit")


def error(text: str) -> Status:
    return Status(text, is_error=True)


WRONG_ARGUMENTS = error("ERR wrong number of arguments")
WRONG_PASSWORD = error("WRONGPASS invalid username-password pair or user is disabled.")
LOGIN_REQUIRED = error("NOAUTH Authentication required.")
UNKNOWN_MASTER = error("ERR No such master with that name")
UNKNOWN_COMMAND = error("ERR unknown command: this port belongs to quorate, and only tells clients where the primary is")
UNKNOWN_SUBCOMMAND = error("ERR unknown subcommand: quorate manages these servers; use `quorate status` and `quorate switchover`")


@dataclass(frozen=True, slots=True)
class Service:
    """What all sessions of one port share. `login` returns the current user name and password, which is None if there is none."""

    node: str
    masters: Mapping[str, Topology]
    login: Callable[[], tuple[str, str | None]]


class Session:
    """The state of one connection."""

    def __init__(self, service: Service, number: int) -> None:
        self._service = service
        self._number = number
        self._subscriptions: dict[bytes, dict[bytes, tuple[bytes, ...]]] = {b"": {}, b"p": {}}
        """The channels, and under `p` the patterns, each with the events that it matches."""
        self.version = 2
        self.library = b""
        self.is_authenticated = service.login()[1] is None
        self.is_closing = False

    def execute(self, arguments: list[bytes]) -> list[Value]:
        """Return the replies to a request. A subscription has one for each channel."""
        if not arguments:
            return []
        name = arguments[0].lower()
        if name in (b"post", b"host:"):  # a browser was tricked into connecting
            self.is_closing = True
            return []
        if not self.is_authenticated and name not in _WITHOUT_LOGIN:
            return [LOGIN_REQUIRED]
        if self._is_only_subscriber and name not in _WHILE_SUBSCRIBED:
            return [error("ERR only (P)SUBSCRIBE, (P)UNSUBSCRIBE, PING and QUIT are allowed in this context")]
        if name in (b"subscribe", b"psubscribe"):
            return self._subscribe(name, arguments[1:])
        if name in (b"unsubscribe", b"punsubscribe"):
            return self._unsubscribe(name, arguments[1:])
        handlers: Mapping[bytes, Callable[[list[bytes]], Value]] = {
            b"auth": self._auth,
            b"hello": self._hello,
            b"client": self._client,
            b"ping": self._ping,
            b"echo": _echo,
            b"quit": self._quit,
            b"sentinel": self._sentinel,
            b"role": self._role,
            b"info": self._info,
        }
        handler = handlers.get(name)
        return [UNKNOWN_COMMAND if handler is None else handler(arguments[1:])]

    # ------------------------------------------------------------------ the connection

    def _auth(self, arguments: list[bytes]) -> Value:
        if len(arguments) not in (1, 2):
            return WRONG_ARGUMENTS
        user, password = self._service.login()
        if password is None and len(arguments) == 1:
            return error("ERR AUTH <password> called without any password configured for the default user.")
        given_user = arguments[0] if len(arguments) == 2 else b"default"
        is_right_password = password is None or hmac.compare_digest(arguments[-1], password.encode())
        if given_user != user.encode() or not is_right_password:
            return WRONG_PASSWORD
        self.is_authenticated = True
        return OK

    def _hello(self, arguments: list[bytes]) -> Value:
        if arguments and arguments[0] not in (b"2", b"3"):
            return error("NOPROTO unsupported protocol version")
        options = arguments[1:]
        while options:
            length = {b"auth": 3, b"setname": 2}.get(options[0].lower())
            if length is None or len(options) < length:
                return error("ERR syntax error in the options of HELLO")
            if length == 3 and self._auth(options[1:3]) is not OK:
                return WRONG_PASSWORD
            options = options[length:]
        if not self.is_authenticated:
            return LOGIN_REQUIRED
        self.version = int(arguments[0]) if arguments else self.version
        return {"server": "redis", "version": REDIS_VERSION, "proto": self.version, "id": self._number, "mode": "sentinel", "modules": []}

    def _client(self, arguments: list[bytes]) -> Value:
        words = [argument.lower() for argument in arguments]
        if len(words) == 3 and words[:2] == [b"setinfo", b"lib-name"]:
            self.library = words[2]
        if words == [b"id"]:
            return self._number
        return OK if words[:1] in ([b"setname"], [b"setinfo"]) else error("ERR unknown subcommand of CLIENT")

    def _ping(self, arguments: list[bytes]) -> Value:
        if self._is_only_subscriber:
            return ["pong", arguments[0] if arguments else ""]
        return arguments[0] if arguments else Status("PONG")

    def _quit(self, _: list[bytes]) -> Value:
        self.is_closing = True
        return OK

    # ------------------------------------------------------------------ subscriptions

    @property
    def _subscription_count(self) -> int:
        return sum(map(len, self._subscriptions.values()))

    @property
    def _is_only_subscriber(self) -> bool:
        return self.version == 2 and self._subscription_count > 0

    def _subscribe(self, command: bytes, names: list[bytes]) -> list[Value]:
        if not names:
            return [WRONG_ARGUMENTS]
        if self._subscription_count + len(names) > MAX_SUBSCRIPTIONS or max(map(len, names)) > MAX_CHANNEL_BYTES:
            return [error(f"ERR at most {MAX_SUBSCRIPTIONS} subscriptions of {MAX_CHANNEL_BYTES} bytes each are allowed")]
        kind = command.removesuffix(b"subscribe")
        replies: list[Value] = []
        for name in names:
            matches = _matches_pattern if kind else operator.eq
            self._subscriptions[kind][name] = tuple(event for event in (SWITCH_MASTER, REPLICA_CHANGED) if matches(name, event))
            replies.append(Push((command, name, self._subscription_count)))
        return replies

    def _unsubscribe(self, command: bytes, names: list[bytes]) -> list[Value]:
        subscriptions = self._subscriptions[command.removesuffix(b"unsubscribe")]
        replies: list[Value] = []
        for name in names or list(subscriptions):
            subscriptions.pop(name, None)
            replies.append(Push((command, name, self._subscription_count)))
        return replies or [Push((command, None, self._subscription_count))]

    def messages(self, event: bytes, text: str) -> list[Push]:
        """Return the messages that this client's subscriptions get for an event."""
        by_channel = [Push(("message", event, text)) for events in self._subscriptions[b""].values() if event in events]
        by_pattern = [Push(("pmessage", pattern, event, text)) for pattern, events in self._subscriptions[b"p"].items() if event in events]
        return by_channel + by_pattern

    # ------------------------------------------------------------------ discovery

    def _sentinel(self, arguments: list[bytes]) -> Value:
        subcommand = b"".join(arguments[:1]).lower().replace(b"primaries", b"masters").replace(b"primary", b"master")  # Valkey's terms
        if subcommand == b"masters":
            return [_master(name, topology) for name, topology in self._service.masters.items() if topology.primary is not None]
        if subcommand == b"myid":
            return _identifier(self._service.node)
        reply_of = _BY_MASTER.get(subcommand)
        if reply_of is None:
            return UNKNOWN_SUBCOMMAND
        if len(arguments) != 2:
            return WRONG_ARGUMENTS
        name = arguments[1].decode("utf-8", "replace")
        topology = self._service.masters.get(name)
        if topology is None:
            return None if reply_of is _master_address else UNKNOWN_MASTER
        return reply_of(name, topology)

    def _role(self, _: list[bytes]) -> Value:
        return ["sentinel", list(self._service.masters)]

    def _info(self, _: list[bytes]) -> Value:
        masters = self._service.masters
        lines = ["# Server", f"redis_version:{REDIS_VERSION}", "redis_mode:sentinel", f"run_id:{_identifier(self._service.node)}", ""]
        lines += ["# Sentinel", f"sentinel_masters:{len(masters)}", "sentinel_tilt:0"]
        for number, (name, topology) in enumerate(masters.items()):
            state = f"status={'ok' if topology.primary else 'odown'},address={topology.primary or ''}"
            lines.append(f"master{number}:name={name},{state},slaves={len(topology.replicas)},sentinels={len(topology.sentinels) + 1}")
        return "".join(f"{line}\r\n" for line in lines)


def _matches_pattern(pattern: bytes, event: bytes) -> bool:
    """Match a glob pattern. `fnmatch.fnmatchcase` is not used, because its cache would keep thousands of the clients' patterns."""
    return re.match(fnmatch.translate(pattern.decode("latin-1")), event.decode()) is not None


def _echo(arguments: list[bytes]) -> Value:
    return arguments[0] if len(arguments) == 1 else WRONG_ARGUMENTS


def _identifier(text: object) -> str:
    return hashlib.sha256(str(text).encode()).hexdigest()[:40]


def _instance(address: Address, role: str, *, is_up: bool) -> dict[str, Value]:
    flags = role if is_up else f"s_down,{role},disconnected"
    return {"name": str(address), "ip": address.host, "port": str(address.port), "runid": _identifier(address), "flags": flags}


def _master_address(_: str, topology: Topology) -> Value:
    address = topology.primary or topology.fixed_address
    return None if address is None else [address.host, str(address.port)]


def _server(address: Address, role: str, topology: Topology, *, is_up: bool) -> dict[str, Value]:
    """A server that has never sent a heartbeat has been silent for at least as long as it takes to be down."""
    return _instance(address, role, is_up=is_up) | {
        "role-reported": role,
        "last-ok-ping-reply": _milliseconds(topology.heard_s.get(address, topology.down_after_s)),
        "down-after-milliseconds": _milliseconds(topology.down_after_s),
    }


def _milliseconds(duration_s: float) -> str:
    return str(round(1000 * duration_s))


def _master(name: str, topology: Topology) -> Value:
    if topology.primary is None:
        return error("ERR this agent cannot confirm a primary now")
    return _server(topology.primary, "master", topology, is_up=True) | {
        "name": name,
        "config-epoch": str(topology.epoch),
        "num-slaves": str(len(topology.replicas)),
        "num-other-sentinels": str(len(topology.sentinels)),
        "quorum": str(topology.majority),
    }


def _replicas(_: str, topology: Topology) -> Value:
    host, port = topology.primary or ("?", 0)
    return [
        _server(address, "slave", topology, is_up=is_up)
        | {
            "master-host": host,
            "master-port": str(port),
            "master-link-status": "ok" if is_up else "err",
            "slave-priority": "100" if address in topology.candidates else "0",
        }
        for address, is_up in topology.replicas.items()
    ]


def _check_quorum(_: str, topology: Topology) -> Value:
    usable = f"{topology.running_agents} usable Sentinels"
    return Status(f"OK {usable}") if topology.running_agents >= topology.majority else error(f"NOQUORUM {usable}, which is no majority")


def _sentinels(_: str, topology: Topology) -> Value:
    return [_instance(address, "sentinel", is_up=is_up) for address, is_up in topology.sentinels.items()]


_BY_MASTER: Mapping[bytes, Callable[[str, Topology], Value]] = {
    b"get-master-addr-by-name": _master_address,
    b"master": _master,
    b"replicas": _replicas,
    b"slaves": _replicas,
    b"sentinels": _sentinels,
    b"ckquorum": _check_quorum,
}
