"""The state that the core keeps between turns. Everything else is in the view. Losing it in a restart is harmless."""

from __future__ import annotations

from dataclasses import dataclass

from agent.decision.situation import Situation
from agent.toolkit.instant import Instant


@dataclass(frozen=True, slots=True)
class Memory:
    """The current `situation` and its start. Each timer holds the start of its condition, or None while that does not apply."""

    situation: Situation = Situation.UNFORMED
    situation_since: Instant | None = None
    sync_missing_since: Instant | None = None
    """A standby that commits wait for does not stream, or has not answered since: its last sign of life."""
    unwritable_since: Instant | None = None
    """This node holds the lease and its service takes no writes, crashed or not: a loop of crashes is one outage."""
    vacancy_since: Instant | None = None
    """Somebody may take the lease. Votes may come long after it ran out; the others' final positions are waited for from here."""
    called_since: Instant | None = None
    """A quorum calls the service of a holder that renews unusable: from here on it has takeover_wait to step down."""
    debts_seen: Instant | None = None
    """When the record that is read was last seen to owe somebody a wait: its holder may take writes, and patience counts, from then on."""
    owed_since: Instant | None = None
    """The record waits for this node, and this node has not written its receipt: a fence counts from here on."""
    vetoed_since: Instant | None = None
    """An old primary whose lease is over is seen to take writes."""
    deaf_since: Instant | None = None
    """The local standby is set to receive from somebody and receives nothing."""
    outranked_since: Instant | None = None
    """This node leads, and a member of higher priority could."""
    rerouted_since: Instant | None = None
    """Another member leads, and its DNS records and proxies point to it."""
    led_epoch: int | None = None
    """The newest epoch of this node's own in which its service was seen to take writes."""
