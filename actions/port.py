"""Fence a service's port with the packet filter: it is closed to clients unless a lease in the kernel keeps it open.

The lease is an element of an nf_tables set with a timeout in milliseconds. If it is not renewed, it expires, and the kernel cuts even
established connections, although every quorate process may be dead or frozen. Clients get a TCP reset at once. Outgoing data is blocked
too, so a commit that was requested before the expiry is not acknowledged after it. Packets without data pass, so a client that is only
waiting sees the end of its connection.

These are never blocked: other ports; the loopback interface (the agent and its checks; an application on this host is cut off by the
watchdog instead); and the group's other nodes, for replication and probes, except at an address that clients are routed to (a VIP). This
module must never decide when the port opens, and it reads no clock: the caller passes the milliseconds that are left.

There is no connection tracking; each packet is filtered on its own. Each node has its own chains and set in the group's table, so two
members in one network namespace do not interfere. The table, set and rules are reconciled on every open and close: those left by an earlier
run are adopted, and flushed ones are restored.
"""

from __future__ import annotations

import errno
from dataclasses import dataclass
from enum import StrEnum

from actions import netfilter
from actions.base import ActionError, ActionTooLate
from actions.netfilter import Address, Hook, Message, Netfilter

PRIORITY = -10
"""Runs before the host's own filter chains, which have priority 0. They cannot reopen a port that is closed here."""
MIN_LEASE_MS = 20
"""The shortest lease. Some kernels treat a timeout below one tick (at most 10 ms) as no timeout."""


class PortFilterState(StrEnum):
    """The state of the port filter."""

    MISSING = "missing"
    """The filter is missing or incomplete, so clients are not blocked."""
    CLOSED = "closed"
    LEASED = "leased"
    """Open until the lease expires."""
    PERMANENT = "standing"
    """Open permanently."""


@dataclass(frozen=True, slots=True)
class PortFilter:
    """The port filter as the kernel has it. `remaining_ms` is the remaining time of a lease, otherwise None."""

    state: PortFilterState
    remaining_ms: int | None = None

    @property
    def is_open(self) -> bool:
        """Whether the filter is installed and lets clients through."""
        return self.state in (PortFilterState.LEASED, PortFilterState.PERMANENT)


class PortExpired(ActionError):
    """There is no unexpired lease to renew. Reopening the port is a separate action and a separate decision."""


class Port:
    """The filter for one service's port in one network namespace. Nothing waits or retries; each call takes well under a millisecond."""

    def __init__(self, group: str, node: str, port: int, peers: tuple[Address, ...], client_addresses: tuple[Address, ...] = ()) -> None:
        """`peers` are the group's other nodes. At the local `client_addresses`, they are filtered like any other client."""
        self.table = f"quorate_{group}"
        self.port = port
        self._filter = Netfilter()
        self._set = f"open_{node}"
        self._chains = {Hook.INPUT: f"in_{node}", Hook.OUTPUT: f"out_{node}"}
        self._passing = f"empty_{node}"
        self._rules = {hook: self._build_rules(hook, peers, client_addresses) for hook in Hook}
        messages = [netfilter.new_table(self.table), netfilter.new_port_set(self.table, self._set)]
        messages += [netfilter.new_unattached_chain(self.table, self._passing), netfilter.flush_chain(self.table, self._passing)]
        messages += [netfilter.new_rule(self.table, self._passing, match + netfilter.accept()) for match in netfilter.tcp_without_data()]
        for hook, chain in self._chains.items():
            messages += [
                netfilter.new_chain(self.table, chain, hook, PRIORITY),
                netfilter.flush_chain(self.table, chain),
                *self._rules[hook],
            ]
        self._install_messages = tuple(messages)

    def _build_rules(self, hook: Hook, peers: tuple[Address, ...], client_addresses: tuple[Address, ...]) -> tuple[Message, ...]:
        """Return the rules in order: accept all while the port is open, accept the traffic that is never blocked, and block the rest."""
        port_match = netfilter.tcp_port(self.port, hook)
        accept_conditions = [netfilter.port_in_set(self._set, hook), netfilter.loopback(hook)]
        accept_conditions += [netfilter.peer_traffic(peer, client_addresses, hook) for peer in peers]
        blocking = [netfilter.reject_with_reset()] if hook is Hook.INPUT else [netfilter.jump(self._passing), netfilter.drop()]
        expressions = [*(condition + netfilter.accept() for condition in accept_conditions), *blocking]
        return tuple(netfilter.new_rule(self.table, self._chains[hook], port_match + expression) for expression in expressions)

    # ------------------------------------------------------------------ reading

    def read(self) -> PortFilter:
        """Return the current state of the filter. Raises ActionError if the kernel cannot be queried."""
        try:
            if any(self._filter.count_rules(self.table, self._chains[hook]) != len(rules) for hook, rules in self._rules.items()):
                return PortFilter(PortFilterState.MISSING)
            element = self._filter.find_element(self.table, self._set, self.port)
        except OSError as error:
            raise _filter_error(error) from error
        if element is None:
            return PortFilter(PortFilterState.CLOSED)
        return (
            PortFilter(PortFilterState.PERMANENT)
            if element.remaining_ms is None
            else PortFilter(PortFilterState.LEASED, element.remaining_ms)
        )

    # ------------------------------------------------------------------ changes, each in one atomic batch

    def close(self) -> None:
        """Block clients immediately. Established connections end with their next packet."""
        self._apply_batch(*self._install_messages, self._flush_message())

    def open_for(self, remaining_ms: int) -> None:
        """Open the port for `remaining_ms`, atomically replacing any previous lease. Raises ActionTooLate if that time is too short."""
        _refuse_too_short(remaining_ms)
        self._apply_batch(*self._install_messages, self._flush_message(), self._add_message(remaining_ms))

    def open_permanently(self) -> None:
        """Open the port without a timeout. This is for a service that accepts no writes."""
        self._apply_batch(*self._install_messages, self._flush_message(), self._add_message(None))

    def renew(self, remaining_ms: int) -> None:
        """Make the open port close in `remaining_ms` from now.

        Raises PortExpired if it is no longer open, and ActionTooLate if the time is too short. Nothing is changed in either case.
        """
        _refuse_too_short(remaining_ms)
        try:
            self._filter.apply_batch((netfilter.delete_port(self.table, self._set, self.port), self._add_message(remaining_ms)))
        except OSError as error:
            if error.errno == errno.ENOENT:
                raise PortExpired(f"cannot renew the kernel lease of port {self.port}: it has expired") from None
            raise _filter_error(error) from error

    def uninstall(self) -> None:
        """Remove this node's chains and set, and the group's table if it is then empty."""
        deletions = [
            netfilter.new_unattached_chain(self.table, self._passing),  # the rules of 0.6.0 lack it
            *(
                make_message(self.table, chain)
                for chain in (*self._chains.values(), self._passing)
                for make_message in (netfilter.flush_chain, netfilter.delete_chain)
            ),
            netfilter.delete_set(self.table, self._set),
        ]
        try:
            if self._filter.count_rules(self.table, self._chains[Hook.INPUT]) is not None:
                self._filter.apply_batch(deletions)
            if self._filter.count_in_table(self.table) == 0:
                self._filter.apply_batch((netfilter.delete_table(self.table),))
        except OSError as error:
            if error.errno != errno.ENOENT:
                raise _filter_error(error) from error

    def disconnect(self) -> None:
        """Close the netlink socket. The filter stays as it is."""
        self._filter.close()

    def _flush_message(self) -> Message:
        return netfilter.flush_set(self.table, self._set)

    def _add_message(self, remaining_ms: int | None) -> Message:
        return netfilter.add_port(self.table, self._set, self.port, remaining_ms)

    def _apply_batch(self, *messages: Message) -> None:
        try:
            self._filter.apply_batch(messages)
        except OSError as error:
            raise _filter_error(error) from error


def _refuse_too_short(remaining_ms: int) -> None:
    if remaining_ms < MIN_LEASE_MS:
        raise ActionTooLate(f"too little of the lease is left ({remaining_ms} ms) to open the port")


def _filter_error(error: OSError) -> ActionError:
    """Convert a packet filter error to an ActionError with a message for the operator."""
    if error.errno in (errno.EPERM, errno.EACCES):
        return ActionError("no permission to change the packet filter (CAP_NET_ADMIN is required)")
    if error.errno in (errno.EPROTONOSUPPORT, errno.EOPNOTSUPP, errno.EAFNOSUPPORT, errno.ENOENT, errno.EINVAL):
        return ActionError(f"this kernel lacks the required packet filter features (nf_tables: {error.strerror})")
    return ActionError(f"the packet filter rejected the change: {error.strerror}")
