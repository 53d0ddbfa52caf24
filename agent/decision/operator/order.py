"""Orders: an operator's `failover`, `recover` and `reinit`, as values. Pure.

An intent (a switchover, pause or resume) asks the leader for something that the rules already allow. An order overrides the rules, and is
carried out by the member that it names. It is planned first (order_plan.py), stored in the coordinator once the operator has confirmed the
plan, and then carried out (order_rules.py). The transaction that writes the new lease also closes the order, so an order that is withdrawn
has changed no lease.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from agent.decision.command import IntentOutcome, RejoinMode
from agent.decision.lease import Position
from agent.toolkit.instant import Instant

ASSUME_DOWN_AFTER_S = 60.0
"""How long a node must have been unreachable before it can be assumed down."""
FAILOVER_TIMEOUT_S = 10.0
ORDER_TIMEOUT_S = 180.0
"""How long a recovery may take to stop and start servers, and how long a rebuild may wait before it begins."""
ABANDON_AFTER_S = 15.0
"""The other nodes close an order when the member that it names has been unreachable for this long."""


class OrderKind(StrEnum):
    """The command that an order comes from."""

    FAILOVER = "failover"
    RECOVER = "recover"
    REINIT = "reinit"


@dataclass(frozen=True, slots=True)
class OrderRequest:
    """The arguments of the operator's command. `node` is the member to promote or to rebuild."""

    kind: OrderKind
    node: str
    assume_down: tuple[str, ...] = ()
    restored: bool = False
    rewind: bool = False

    def command_line(self, group: str) -> str:
        if self.kind is OrderKind.REINIT:
            return f"quorate reinit {group} {self.node}{' --rewind' * self.rewind}"
        down = f" --assume-down {','.join(self.assume_down)}" if self.assume_down else ""
        return f"quorate {self.kind.value} {group} --to {self.node}{down}{' --restored' * self.restored}"


@dataclass(frozen=True, slots=True)
class Refusal:
    """Why an order cannot be carried out, and what the operator can do about it."""

    cause: str
    advice: str = ""
    suggested: OrderRequest | None = None
    """The recovery whose command line `advice` quotes."""
    retry_after_s: int | None = None
    """Set if the refusal ends by itself after this time."""

    @property
    def sentence(self) -> str:
        return f"{self.cause}. {self.advice}" if self.advice else self.cause


@dataclass(frozen=True, slots=True)
class DataLoss:
    """The data that an order may lose. `lost_bytes` is what is known to be missing, so it is a lower bound, or None if unknown.

    Writes after `since_wall_s` are affected, which is at most `lost_s` seconds of them.
    """

    sentence: str
    lost_bytes: int | None = None
    since_wall_s: float | None = None
    lost_s: float | None = None


@dataclass(frozen=True, slots=True)
class Order:
    """A request with the facts that its plan was based on. `outcome` is None while the order is open."""

    request: OrderRequest
    epoch: int
    """For `recover`, the epoch that it begins or continues. Otherwise the epoch in which it was planned."""
    loss: DataLoss | None = None
    """None if nothing is lost, which a recovery then verifies."""
    position: Position | None = None
    """The position that the named member must still have when it carries out the order."""
    nonce: str = ""
    """For `failover`, the lease write to replace."""
    nodes: tuple[str, ...] = ()
    """The nodes that must consent to a recovery."""
    awaited: tuple[str, ...] = ()
    """The members whose final positions a recovery waits for."""
    keeps_primary: bool = False
    """Whether the named member is the primary under a valid lease, and only writes its record again."""
    copy_all: bool = False
    """Whether all other members need a full copy, because they cannot continue from the named member's data even after a rewind."""
    modes: tuple[RejoinMode, ...] = ()
    """For `reinit`, the methods to try, in order."""
    identity: str = ""
    who: str = ""
    why: str = ""
    outcome: IntentOutcome | None = None
    sentence: str = ""
    cancelled_by: str = ""

    @property
    def summary(self) -> str:
        """Return a message for the history with the order's author, its reason and the accepted loss."""
        assumption = f", assuming {', '.join(self.request.assume_down)} down" if self.request.assume_down else ""
        action = f"{self.request.kind.value}{' of restored data' * self.request.restored}"
        loss = "No data is lost" if self.loss is None else self.loss.sentence
        return f"{action} ordered by {self.who}{assumption}: {self.why or 'no reason given'}. {loss}"


@dataclass(frozen=True, slots=True)
class OpenOrder:
    """An open order as read from the coordinator. `seen_at` is when this node first saw it."""

    order: Order
    index: int
    seen_at: Instant


@dataclass(frozen=True, slots=True)
class NodeEpochState:
    """What a node knows of its group, whichever coordinator it came from."""

    epoch: int
    timeline: int
    """The highest timeline that was used or reserved."""
    nodes: tuple[str, ...]
    """The voters in its configuration and in the last record that it trusted."""
    wrote_to: Position | None = None
    """The leader's last recorded position in `epoch`."""
    was_primary: bool = False
    """Whether its own service is the last that accepted writes, up to `epoch`."""
    leads: bool = False
    """Whether it holds the lease of `epoch`, and that lease is not paused."""
    went_back: bool = False
    is_empty: bool = False


NO_EPOCH_STATE = NodeEpochState(0, 0, ())
"""That of a stored heartbeat which has none."""


@dataclass(frozen=True, slots=True)
class Divergence:
    """Why a member is kept read-only. `fork` is the last position that it shares with the leader, or None if that is unknown."""

    sentence: str
    fork: Position | None = None
    extra_bytes: int | None = None
    may_rewind: bool = True


def slot_of(request: OrderRequest) -> str:
    """Return the last part of the key under which an operator's order is stored.

    Orders that exclude each other get the same key.
    """
    return f"reinit-{request.node}" if request.kind is OrderKind.REINIT else "leader"
