"""A rich console that emits no escape sequences from the data that it prints."""

from __future__ import annotations

from collections.abc import Iterable

from rich.console import Console, ConsoleOptions, RenderableType
from rich.segment import Segment

from agent.toolkit.text import without_controls


class SafeConsole(Console):
    """Replaces control characters in everything that it renders. rich itself lets ESC pass."""

    def render(self, renderable: RenderableType, options: ConsoleOptions | None = None) -> Iterable[Segment]:
        for segment in super().render(renderable, options):
            yield segment if segment.control else Segment(without_controls(segment.text), segment.style)
