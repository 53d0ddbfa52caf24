"""What the shipped forecast rules are meant to compute, written independently of PromQL. A missing sample is NaN, which compares false."""

import numpy as np

from tests.forecasts.series import DAY, HOUR, Mask, Values


def _offset(values: Values, samples: int) -> Values:
    return np.pad(values, ((0, 0), (samples, 0)), constant_values=np.nan)[:, : values.shape[1]]


def _rolling_min(values: Values, width: int) -> Values:
    """Return the rolling minimum of the last `width` samples."""
    covered = 1
    while covered < width:
        step = min(covered, width - covered)
        values = np.fmin(values, _offset(values, step))
        covered = covered + step
    return values


def _rolling_max(values: Values, width: int) -> Values:
    return -_rolling_min(-values, width)


def runs_out(free: Values) -> dict[str, Mask]:
    """Return masks of the samples at which the alert QuorateRunsOut fires, keyed by its label `within`."""
    is_new_low = (free < 0.8 * _offset(_rolling_min(free, 7 * DAY), 6 * HOUR)) | (free < 0.05)
    is_not_enlarged = free < _offset(_rolling_max(free, DAY), DAY)
    scales = {"3h": (HOUR // 2, 5, is_new_low), "18h": (4 * HOUR, 4.5, is_new_low), "2d": (DAY, 2, is_not_enlarged)}
    firing = {}
    for within, (window, windows_ahead, applies) in scales.items():
        lows = [_offset(_rolling_min(free, window), back * window) for back in range(4)]
        holds = (lows[0] < windows_ahead * np.diff(lows, axis=0).min(axis=0)) & applies
        firing[within] = _rolling_max(holds.astype(float), HOUR // 2) > 0
    return firing


def is_slower(latency: Values) -> Mask:
    """Return a mask of the samples at which the alert QuorateCheckSlower fires."""
    floor = _rolling_min(latency, HOUR // 2)
    usual = np.fmax.reduce([_offset(_rolling_max(floor, 4 * HOUR), days * DAY - 2 * HOUR) for days in range(1, 8)])
    return (floor > 1.5 * usual) & (floor > 0.01)
