"""The pieces of a view. A phrase is a list of texts and moments. The browser writes a moment's time in its own time zone."""

from __future__ import annotations

from collections.abc import Mapping

from agent.reporting.status import Level
from agent.toolkit.units import format_elapsed, format_precisely

View = Mapping[str, object]
Phrase = list[str | View]

STATUS_LEVELS: Mapping[str, Level] = {"healthy": Level.GOOD, "degraded": Level.FAIR, "unhealthy": Level.BAD}


def at(wall_s: float) -> View:
    """Return a moment that is always shown as a date and a time."""
    return {"wall_s": wall_s}


def ago(then_s: float, now_s: float) -> View:
    """Return a past moment. Another node's clock may put it slightly into the future."""
    return {"wall_s": then_s, "relative": f"{format_elapsed(max(0.0, now_s - then_s))} ago"}


def since(then_s: float, now_s: float) -> View:
    return {"wall_s": then_s, "relative": f"for {format_elapsed(max(0.0, now_s - then_s))}", "prefix": "since "}


def moment(then_s: float, now_s: float) -> View:
    return ago(then_s, now_s) if then_s <= now_s else {"wall_s": then_s, "relative": f"in {format_elapsed(then_s - now_s)}"}


def line(*phrase: str | View, style: str = "") -> View:
    """Return a paragraph. `style` is a level, or `small`."""
    return {"text": phrase, "style": style}


def value(name: str, text: str | View, style: str = "", help_text: str = "") -> View:
    return {"name": name, "text": [text], "style": style, "help": help_text}


def measured(seconds: float) -> str:
    """Format a measured duration, which may be as short as a latency."""
    if abs(seconds) >= 59.95:
        return format_precisely(seconds)
    if not seconds:
        return "0 s"
    return f"{seconds:.2f} s" if abs(seconds) >= 0.9995 else f"{1000 * seconds:.{int(abs(seconds) < 0.00995)}f} ms"
