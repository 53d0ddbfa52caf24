"""The states of a group as one node sees it. Each has a test scenario, a metric label and a section in the runbook."""

from __future__ import annotations

from enum import StrEnum
from typing import Self


class Situation(StrEnum):
    """A node's state in a group, determined before any action is chosen. `sentence` explains it to operators."""

    sentence: str

    def __new__(cls, name: str, sentence: str) -> Self:
        situation = str.__new__(cls, name)
        situation._value_ = name
        situation.sentence = sentence
        return situation

    NOT_ADMITTED = "not_admitted", "this agent takes no part in the group, which may belong to another installation"
    BLIND = "blind", "this node cannot reach the coordinator"
    WENT_BACK = "went_back", "the coordinator's data went back in time or was replaced; `quorate status` names the command that recovers it"
    UNREADABLE = "unreadable", "the lease key contains a value that this version cannot read"
    UNFORMED = "unformed", "the group is not bootstrapped yet, and waits for every member to confirm that it is read-only"
    KEY_LOST = "key_lost", "the lease key is missing, because it was deleted or the coordinator has lost its data"
    STRAY_PRIMARY = "stray_primary", "the local service accepts writes without a lease"
    LATE = "late", "this node's lease has expired, but its service may still accept writes"
    SUSPENDED = "suspended", "this node's lease has expired, and its primary is suspended until the lease is renewed or taken over"
    LEADING = "leading", "this node holds the lease and is the primary"
    FAILSAFE = "failsafe", "this node is the primary in failsafe mode, because it cannot renew its lease in the coordinator"
    WAITING = "waiting", "this node is the primary, but commits wait for a synchronous standby that is not responding"
    PROMOTING = "promoting", "this node holds the lease, but its service is not promoted yet"
    CRASHED = "crashed", "this node holds the lease, but its service is down"
    HUNG = "hung", "this node holds the lease, but its service is not responding"
    UNFENCED = "unfenced", "this node is the primary, but a required fencing layer is not available"
    STEPPING_DOWN = "stepping_down", "this node is the leader, and is stepping down for a switchover or a shutdown"
    FOLLOWING = "following", "this node is a standby of the leader"
    REJOINING = "rejoining", "another node is the leader, and the local service does not replicate from it yet"
    DIVERGED = "diverged", "the local data may have writes that the leader lacks, and is kept read-only until an operator rebuilds it"
    RECOVERING = "recovering", "an operator has ordered a recovery, and the nodes are preparing for a new lease"
    AWAITING_SITE = "awaiting_site", "no member is promoted until the other site answers, because the group may have been recovered there"
    WITNESSING = "witnessing", "this node is a witness, which only monitors the primary and votes"
    SILENT = "silent", "the leader has not renewed its lease for more than half of the ttl"
    CALLED_UNUSABLE = "called_unusable", "a quorum reports the primary as down although its lease is being renewed, so it must step down"
    FORCE_HELD = "force_held", "a quorum reports the primary as down, but forced takeover is suspended after recent ones"
    VETOED = "vetoed", "a former primary still accepts writes after its lease expired, so failover is blocked to prevent split brain"
    VACANT = "vacant", "the leader released its lease after fencing; an election can start once no earlier leader remains to be fenced"
    EXPIRED = "expired", "the lease has expired; a failover needs the votes of a quorum"
    PAUSED = "paused", "the group is paused for maintenance, and automatic failover is off"


class SentinelSituation(StrEnum):
    """The state of a group that Sentinel fails over. Each has a runbook section and is a label of the state metric."""

    AGREED = "agreed"
    SWITCHING = "switching"
    UNHEARD = "unheard"
    DISAGREED = "disagreed"
    UNKNOWN_MASTER = "unknown_master"
    NO_QUORUM = "no_quorum"
    TILTED = "tilted"
    EVEN = "even"
    UNLISTED = "unlisted"
