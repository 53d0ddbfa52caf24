"""The state that the core keeps between decisions. Everything else is in the view. A restart of the agent loses it."""

from __future__ import annotations

from dataclasses import dataclass

from agent.decision.replication.required import CommitAges
from agent.decision.situation import Situation
from agent.toolkit.instant import Instant


@dataclass(frozen=True, slots=True)
class Memory:
    """The current `situation` and its start. Each timer holds the start of its condition, or None while that does not apply."""

    situation: Situation = Situation.UNFORMED
    situation_since: Instant | None = None
    sync_missing_since: Instant | None = None
    """The last sign of life of a standby that commits wait for, if it is not streaming or has not replied since."""
    is_sync_set_bypassed: bool = False
    """Whether commits were seen not to wait for the sync set, until no lease record that may be in force has that set."""
    unwritable_since: Instant | None = None
    """Since when this node has held the lease while its service accepts no writes. A crash loop counts as one outage."""
    lease_free_since: Instant | None = None
    """Since when the lease can be taken. The wait for final positions starts then, because votes may arrive long after the expiry."""
    voted_out_since: Instant | None = None
    """Since when a quorum has reported the leader's service as unusable. The leader has takeover_wait from then to step down."""
    debts_seen_at: Instant | None = None
    """When the record was last seen with a pending fencing wait. Only then may its leader promote, so `patience` counts from then."""
    confirmation_due_since: Instant | None = None
    """Since when the record has been waiting for this node's fencing confirmation. Only a fence after this time counts."""
    vetoed_since: Instant | None = None
    """Since when a former primary has been seen to accept writes after its lease ended."""
    not_streaming_since: Instant | None = None
    """Since when the local standby has had an upstream but has received nothing."""
    outranked_since: Instant | None = None
    """Since when a member with a higher priority than this leader has been eligible."""
    rerouting_since: Instant | None = None
    """Since when this node has been a standby while the leader maintains its DNS records and proxies."""
    rerouted_since: Instant | None = None
    """Since when another member has been the leader, with its DNS records and proxies pointing to it."""
    stopping_since: Instant | None = None
    """Since when the local server has been shutting down."""
    last_expired_at: Instant | None = None
    """When this node last found its own deadline passed. A late renewal may still have saved the lease, but not the service."""
    extended_since: Instant | None = None
    """Since when the lease of the suspended primary has been extended."""
    last_primary_epoch: int | None = None
    """The latest epoch in which this node held the lease and its service was seen to accept writes."""
    leader_lsns: tuple[tuple[Instant, int], ...] = ()
    """In `async`, the running primary's positions in the last few seconds, oldest first, each with the time at which it was first seen."""
    commit_ages: CommitAges | None = None
    """In `async`, the age of the commits of this node's current or last primary."""
    first_failure: tuple[Instant, str] | None = None
    """When and why this leader's primary went down. It is kept until some member is the primary or another one leads."""
