"""The names of the reasons that forecast.py gives against a failover."""

from __future__ import annotations

from enum import StrEnum


class Blocker(StrEnum):
    """The stable name of a reason that blocks or delays a failover. Used as a metric label."""

    NO_LEASE = "no_lease"
    BLIND = "blind"
    WENT_BACK = "went_back"
    PAUSED = "paused"
    NO_HEIR = "no_heir"
    LAG = "lag"
    SYNC_SET = "sync_set"
    TERMS_DIFFER = "terms_differ"
    TOO_FEW_VOTERS = "too_few_voters"
    VETO = "veto"
    PROMISE = "promise"
    NO_SESSION = "no_session"
    FENCES_MISSING = "fences_missing"
    DEBTS = "debts"
    COOLDOWN = "cooldown"
    LOSS = "loss"
    AWAITING_SITE = "awaiting_site"
    SITE_DELAY = "site_delay"
