"""Fence a service's port with the packet filter: it is closed to clients unless a lease in the kernel keeps it open.

The lease is an element of an nf_tables set with a timeout in milliseconds. If it is not renewed, it expires, and the kernel cuts even
established connections, although every quorate process may be dead or frozen. Clients get a TCP reset at once. Outgoing packets are blocked
too, so a commit that was requested before the expiry is not acknowledged after it.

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
"""Before the host's own filter, whose chains stand at 0: what is shut here is shut."""
SHORTEST_MS = 20
"""Nothing shorter is armed: kernels have taken a timeout below one of their ticks (10 ms at most) for none at all."""


class PortFilterState(StrEnum):
    """The state of the port filter."""

    MISSING = "missing"
    """The filter is not, or not wholly, in place: nothing keeps clients out."""
    CLOSED = "closed"
    LEASED = "leased"
    """Open until the lease expires."""
    STANDING = "standing"
    """Open without an end."""


@dataclass(frozen=True, slots=True)
class PortFilter:
    """The port filter as the kernel has it. `left_ms` is the remaining time of a lease, otherwise None."""

    state: PortFilterState
    left_ms: int | None = None

    @property
    def is_open(self) -> bool:
        """Whether clients come through by this door's leave."""
        return self.state in (PortFilterState.LEASED, PortFilterState.STANDING)


class PortExpired(ActionError):
    """There is no unexpired lease to renew. Reopening the port is a separate action and a separate decision."""


class Port:
    """The filter for one service's port in one network namespace. Nothing waits or retries; each call takes well under a millisecond."""

    def __init__(self, group: str, node: str, port: int, peers: tuple[Address, ...], client_addresses: tuple[Address, ...] = ()) -> None:
        """`peers`: the group's other nodes. `client_addresses`: addresses of this host at which peers are clients like any other."""
        self.table = f"quorate_{group}"
        self.port = port
        self._filter = Netfilter()
        self._set = f"open_{node}"
        self._chains = {Hook.INPUT: f"in_{node}", Hook.OUTPUT: f"out_{node}"}
        self._rules = {hook: self._rules_of(hook, peers, client_addresses) for hook in Hook}
        frame = [netfilter.new_table(self.table), netfilter.new_port_set(self.table, self._set)]
        for hook, chain in self._chains.items():
            frame += [netfilter.new_chain(self.table, chain, hook, PRIORITY), netfilter.flush_chain(self.table, chain), *self._rules[hook]]
        self._install = tuple(frame)

    def _rules_of(self, hook: Hook, peers: tuple[Address, ...], client_addresses: tuple[Address, ...]) -> tuple[Message, ...]:
        """In order: open to all, or one of those that are never shut out, or shut."""
        ours = netfilter.tcp_port(self.port, hook)
        passing = [netfilter.port_in_set(self._set, hook), netfilter.loopback(hook)]
        passing += [netfilter.between(peer, client_addresses, hook) for peer in peers]
        if hook is Hook.OUTPUT:
            passing.append(netfilter.tcp_reset())
        shut = netfilter.reject_with_reset() if hook is Hook.INPUT else netfilter.drop()
        expressions = [*(ours + condition + netfilter.accept() for condition in passing), ours + shut]
        return tuple(netfilter.new_rule(self.table, self._chains[hook], e) for e in expressions)

    # ------------------------------------------------------------------ what stands

    def read(self) -> PortFilter:
        """The door as it stands. Raises ActionError when the kernel does not tell."""
        try:
            if any(self._filter.count_rules(self.table, self._chains[hook]) != len(rules) for hook, rules in self._rules.items()):
                return PortFilter(PortFilterState.MISSING)
            element = self._filter.find_element(self.table, self._set, self.port)
        except OSError as error:
            raise _refused(error) from error
        if element is None:
            return PortFilter(PortFilterState.CLOSED)
        return PortFilter(PortFilterState.STANDING) if element.left_ms is None else PortFilter(PortFilterState.LEASED, element.left_ms)

    # ------------------------------------------------------------------ changes, each of them one batch

    def close(self) -> None:
        """Shut clients out now; established connections end with their next packet."""
        self._change(*self._install, self._empty())

    def open_for(self, left_ms: int) -> None:
        """Open anew, for so long. Whatever stood before is replaced between two packets. Raises ActionTooLate when that is too short."""
        _refuse_too_short(left_ms)
        self._change(*self._install, self._empty(), self._add(left_ms))

    def open_standing(self) -> None:
        """Open without an end: for a service behind which nothing takes writes."""
        self._change(*self._install, self._empty(), self._add(None))

    def renew(self, left_ms: int) -> None:
        """Have what stands open end in `left_ms` from now instead. PortExpired (it is open no more), ActionTooLate: nothing changed."""
        _refuse_too_short(left_ms)
        try:
            self._filter.change((netfilter.delete_port(self.table, self._set, self.port), self._add(left_ms)))
        except OSError as error:
            if error.errno == errno.ENOENT:
                raise PortExpired(f"cannot renew the kernel lease of port {self.port}: it has expired") from None
            raise _refused(error) from error

    def undo(self) -> None:
        """Take the door out of its frame: this node's part of the filter goes, and the group's table when nothing else is in it."""
        ours = [
            *(step(self.table, chain) for chain in self._chains.values() for step in (netfilter.flush_chain, netfilter.delete_chain)),
            netfilter.delete_set(self.table, self._set),
        ]
        try:
            if self._filter.count_rules(self.table, self._chains[Hook.INPUT]) is not None:
                self._filter.change(ours)
            if self._filter.count_in_table(self.table) == 0:
                self._filter.change((netfilter.delete_table(self.table),))
        except OSError as error:
            if error.errno != errno.ENOENT:
                raise _refused(error) from error

    def hang_up(self) -> None:
        """Free the line to the kernel; the door stays as it is."""
        self._filter.close()

    def _empty(self) -> Message:
        return netfilter.flush_set(self.table, self._set)

    def _add(self, left_ms: int | None) -> Message:
        return netfilter.add_port(self.table, self._set, self.port, left_ms)

    def _change(self, *messages: Message) -> None:
        try:
            self._filter.change(messages)
        except OSError as error:
            raise _refused(error) from error


def _refuse_too_short(left_ms: int) -> None:
    if left_ms < SHORTEST_MS:
        raise ActionTooLate(f"too little of the lease is left ({left_ms} ms) to open the port")


def _refused(error: OSError) -> ActionError:
    """Why the packet filter is not at our command, for a person."""
    if error.errno in (errno.EPERM, errno.EACCES):
        return ActionError("no permission to change the packet filter (CAP_NET_ADMIN is required)")
    if error.errno in (errno.EPROTONOSUPPORT, errno.EOPNOTSUPP, errno.EAFNOSUPPORT, errno.ENOENT, errno.EINVAL):
        return ActionError(f"this kernel lacks the required packet filter features (nf_tables: {error.strerror})")
    return ActionError(f"the packet filter rejected the change: {error.strerror}")
