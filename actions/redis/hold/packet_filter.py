"""The packet filter's rules that hold a server's replies, and that keep discarded ones from arriving later.

The chain `hold` puts the packets from the server's ports into a queue. Those without data pass, and so do those to the agent and to
replicas. The acceptance of a connection is queued too, so that the holder sees it before the client can send anything.

The sockets of a killed server outlive it, and TCP keeps sending their data. So for a while after a hold was discarded, the chain `discard`
turns the data of closed sockets into resets, which also wake the clients. Chains are emptied instead of deleted, because a deletion makes
the kernel drop the packets in every queue. All methods raise OSError.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from ipaddress import IPv4Address

from actions import netfilter
from actions.netfilter import Hook, Message, Netfilter
from actions.redis.hold.ledger import Connection

AGENT_ADDRESS = "127.113.117.1"
"""The agent and the holder connect to the local server from this address, and its replies to them are never held."""
PRIORITIES = {"discard": -21, "hold": -20}
"""Both precede the kernel fence, which therefore applies when a reply is released."""
DISCARD_MS = 20 * 60 * 1000
"""Linux gives up a closed socket after a few minutes."""
PORTS = "ports"
DISCARDING = "discarding"
"""The sets of ports to which the two chains apply."""


class HoldFilter:
    """The rules of one member."""

    def __init__(self, group: str, node: str, port: int) -> None:
        """`port` is the server's main port, and also the number of the queue."""
        self._table = f"quorate.{group}.{node}"
        self._queue = netfilter.queue(port)
        self._ports = {port}
        self._filter = Netfilter()
        self._rule_count = 0

    def verify_support(self) -> None:
        """Have the kernel check the rules, in a table that it deletes in the same batch."""
        table = f"{self._table}.test"
        rules = (netfilter.new_rule(table, "test", rule) for rule in (netfilter.turn_into_reset(), self._queue))
        self._filter.apply_batch(
            (netfilter.new_table(table), netfilter.new_unattached_chain(table, "test"), *rules, netfilter.delete_table(table))
        )

    def is_holding(self) -> bool:
        """Return whether any rule of a hold exists, also from an earlier process."""
        return bool(self._filter.count_rules(self._table, "hold"))

    def is_intact(self) -> bool:
        """Return whether the rules are as this process has installed them."""
        return self._filter.count_rules(self._table, "hold") == self._rule_count

    def hold(self, ports: Collection[int], replicas: Collection[Connection]) -> None:
        table = self._table
        self._ports |= {*ports}
        messages = [netfilter.new_table(table), *(netfilter.new_port_set(table, name) for name in (PORTS, DISCARDING))]
        messages += [netfilter.flush_set(table, PORTS), *(netfilter.add_port(table, PORTS, port, None) for port in ports)]
        messages += [netfilter.new_chain(table, chain, Hook.OUTPUT, priority) for chain, priority in PRIORITIES.items()]
        passing = (*_other_traffic(DISCARDING), netfilter.tcp_flag(netfilter.SYN), netfilter.open_socket(), *_without_data())
        messages += self._replacing("discard", [*_accepting(*passing, netfilter.turn_into_reset()), netfilter.drop()])
        self._set_hold_chain(replicas, messages)

    def exempt(self, replicas: Collection[Connection]) -> None:
        """Replace the connections whose packets pass."""
        self._set_hold_chain(replicas, [])

    def _set_hold_chain(self, replicas: Collection[Connection], earlier: list[Message]) -> None:
        rules = [
            *_accepting(*_other_traffic(PORTS), netfilter.peer_traffic(IPv4Address(AGENT_ADDRESS), (), Hook.OUTPUT)),
            netfilter.tcp_flag(netfilter.SYN) + self._queue,
            *_accepting(*(netfilter.tcp_connection(*replica) for replica in replicas), *_without_data()),
            self._queue,
        ]
        self._filter.apply_batch([*earlier, *self._replacing("hold", rules)])
        self._rule_count = len(rules)

    def _replacing(self, chain: str, rules: Iterable[bytes]) -> list[Message]:
        return [netfilter.flush_chain(self._table, chain), *(netfilter.new_rule(self._table, chain, rule) for rule in rules)]

    def end(self, *, discards: bool) -> None:
        """Stop holding. With `discards`, the server must have closed its clients' connections, whose data is then never delivered."""
        if self.is_holding():
            table = self._table
            timer = (
                netfilter.flush_set(table, DISCARDING),
                *(netfilter.add_port(table, DISCARDING, port, DISCARD_MS) for port in self._ports),
            )
            self._filter.apply_batch((*(timer if discards else ()), netfilter.flush_chain(table, "hold")))

    def close(self) -> None:
        """Close the connection to the kernel. The rules stay."""
        self._filter.close()


def _other_traffic(ports: str) -> tuple[bytes, ...]:
    return netfilter.not_tcp(), netfilter.source_port_not_in_set(ports)


def _without_data() -> tuple[bytes, ...]:
    return *netfilter.tcp_without_data(), netfilter.tcp_flag(netfilter.RST)


def _accepting(*matches: bytes) -> list[bytes]:
    return [match + netfilter.accept() for match in matches]
