"""The packet filter's rules that hold a server's replies, and that keep discarded ones from arriving later.

The chain `hold` puts the packets from the server's ports into a queue. Those without data pass, and so do those to the agent and to
replicas. The acceptance of a connection is queued too, so that the holder sees it before the client can send anything.

The sockets of a killed server outlive it, and TCP keeps sending their data. So when a hold is discarded, the chain `discard`
turns the undelivered data of closed sockets into resets, which also wake the clients. Chains are emptied instead of deleted, because a
deletion makes the kernel drop the packets in every queue. All methods raise OSError.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Collection, Iterable
from ipaddress import IPv4Address

from actions import netfilter
from actions.netfilter import Hook, Message, Netfilter, NetfilterError
from actions.redis.hold.ledger import Connection

AGENT_ADDRESS = "127.113.117.1"
"""The agent and the holder connect to the local server from this address, and its replies to them are never held."""
PRIORITIES = {"discard": -21, "hold": -20}
"""Both precede the kernel fence, which therefore applies when a reply is released."""
DISCARD_MS = 20 * 60 * 1000
"""Linux gives up a closed socket after a few minutes."""
PORTS = "ports"
DISCARDING = "discarding"
"""The sets of the server's ports, and of the clients' ports whose replies were discarded."""
PORTS_PER_BATCH = 100
_UNDELIVERED = re.compile(rb"\d: \w+:(\w{4}) \w+:(\w{4}) \w\w (?!0{8})")


class HoldFilter:
    """The rules of one member."""

    def __init__(self, group: str, node: str, port: int) -> None:
        """`port` is the server's main port, and also the number of the queue."""
        self._table = f"quorate.{group}.{node}"
        self._queue = netfilter.queue(port)
        self._filter = Netfilter()
        self._rule_count = 0

    def verify_support(self) -> None:
        """Have the kernel check the rules, in a table that it deletes in the same batch."""
        table = f"{self._table}.test"
        rules = (netfilter.new_rule(table, "test", rule) for rule in (netfilter.turn_into_reset(), self._queue))
        self._filter.apply_batch(
            (netfilter.new_table(table), netfilter.new_unattached_chain(table, "test"), *rules, netfilter.delete_table(table))
        )

    def protect(self) -> None:
        """Keep a reload of the firewall from removing the rules, if the kernel can do that."""
        with contextlib.suppress(NetfilterError):
            self._filter.apply_batch((netfilter.own_table(self._table),))

    def is_holding(self) -> bool:
        """Return whether any rule of a hold exists, also from an earlier process."""
        return bool(self._filter.count_rules(self._table, "hold"))

    def is_intact(self) -> bool:
        """Return whether the rules are as this process has installed them."""
        return self._filter.count_rules(self._table, "hold") == self._rule_count

    def hold(self, ports: Collection[int], replicas: Collection[Connection]) -> None:
        table = self._table
        messages = [netfilter.new_table(table), *(netfilter.new_port_set(table, name) for name in (PORTS, DISCARDING))]
        messages += [netfilter.flush_set(table, PORTS), *(netfilter.add_port(table, PORTS, port, None) for port in ports)]
        messages += [netfilter.new_chain(table, chain, Hook.OUTPUT, priority) for chain, priority in PRIORITIES.items()]
        passing = (
            *_other_traffic(),
            netfilter.port_not_in_set(DISCARDING, is_source=False),
            netfilter.tcp_flag(netfilter.SYN),
            netfilter.open_socket(),
            *netfilter.tcp_without_data(),
        )
        messages += self._replacing("discard", [*_accepting(*passing, netfilter.turn_into_reset()), netfilter.drop()])
        self._set_hold_chain(replicas, messages)

    def exempt(self, replicas: Collection[Connection]) -> None:
        """Replace the connections whose packets pass."""
        self._set_hold_chain(replicas, [])

    def _set_hold_chain(self, replicas: Collection[Connection], earlier: list[Message]) -> None:
        rules = [
            *_accepting(*_other_traffic(), netfilter.peer_traffic(IPv4Address(AGENT_ADDRESS), (), Hook.OUTPUT)),
            netfilter.tcp_flag(netfilter.SYN) + self._queue,
            *_accepting(*(netfilter.tcp_connection(*replica) for replica in replicas), *netfilter.tcp_without_data()),
            self._queue,
        ]
        self._filter.apply_batch([*earlier, *self._replacing("hold", rules)])
        self._rule_count = len(rules)

    def _replacing(self, chain: str, rules: Iterable[bytes]) -> list[Message]:
        return [netfilter.flush_chain(self._table, chain), *(netfilter.new_rule(self._table, chain, rule) for rule in rules)]

    def end(self, *, discards: bool) -> None:
        """Stop holding. With `discards`, the server must have closed its clients' connections, whose data is then never delivered."""
        if not self.is_holding():
            return
        table = self._table
        waiting = _with_undelivered_data() if discards else set()
        own_ports = {port for port in {port for port, _ in waiting} if self._filter.find_element(table, PORTS, port) is not None}
        client_ports = sorted({client_port for port, client_port in waiting if port in own_ports})
        for start in range(0, len(client_ports), PORTS_PER_BATCH):
            ports = client_ports[start : start + PORTS_PER_BATCH]
            known = (port for port in ports if self._filter.find_element(table, DISCARDING, port) is not None)
            deletions = [netfilter.delete_port(table, DISCARDING, port) for port in known]
            self._filter.apply_batch([*deletions, *(netfilter.add_port(table, DISCARDING, port, DISCARD_MS) for port in ports)])
        self._filter.apply_batch((netfilter.flush_chain(table, "hold"),))

    def close(self) -> None:
        """Close the connection to the kernel. The rules stay."""
        self._filter.close()


def _with_undelivered_data() -> set[tuple[int, int]]:
    """Return the local and the remote port of each connection with unacknowledged data. One reading can miss a line if others change."""
    ports = set()
    for name in ("tcp", "tcp6") * 2:
        with contextlib.suppress(FileNotFoundError), open(f"/proc/thread-self/net/{name}", "rb") as file:  # noqa: PTH123 - saves memory
            ports |= {(int(local, 16), int(remote, 16)) for local, remote in _UNDELIVERED.findall(file.read())}
    return ports


def _other_traffic() -> tuple[bytes, ...]:
    return netfilter.not_tcp(), netfilter.port_not_in_set(PORTS, is_source=True)


def _accepting(*matches: bytes) -> list[bytes]:
    return [match + netfilter.accept() for match in matches]
