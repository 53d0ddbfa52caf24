"""Remembers where the primary was a moment ago, so that an old report of a standby is not mistaken for replication lag. Pure.

A standby's position is up to a heartbeat old, and Redis replicas report theirs once a second. A primary that writes more than max_lag a
second would never seem to have a failover candidate. This affects only the forecast; an election compares final positions.
"""

from __future__ import annotations

from agent.toolkit.instant import Instant, observer_elapsed_s

REPORT_AGE_PERIODS = 1.5
"""How old a streaming standby's reported position can be, in renewal periods."""

Samples = tuple[tuple[Instant, int], ...]


def with_sample(samples: Samples, lsn: int | None, renew_s: float, now: Instant) -> Samples:
    """Return the samples after the primary was seen at `lsn`. None means that there is no running primary, and clears them."""
    if lsn is None:
        return ()
    if samples and (samples[-1][1] == lsn or observer_elapsed_s(samples[-1][0], now) < renew_s / 2):
        return samples
    old = _old_samples(samples, renew_s, now)
    return (*old[-1:], *samples[len(old) :], (now, lsn))


def earlier_lsn(samples: Samples, renew_s: float, now: Instant) -> int | None:
    """Return a position that the primary had before every streaming standby's last report, or None if none is known."""
    old = _old_samples(samples, renew_s, now)
    return old[-1][1] if old else None


def _old_samples(samples: Samples, renew_s: float, now: Instant) -> Samples:
    return tuple(sample for sample in samples if observer_elapsed_s(sample[0], now) >= REPORT_AGE_PERIODS * renew_s)
