"""Draws the comparison's chart as SVG: the median write downtime of Postgres under each tool. Pure.

The chart has its own background, so it is legible even where the page's theme differs from the colour scheme that the browser reports.
"""

import math
from collections.abc import Iterator
from html import escape

from tests.bench import table
from tests.bench.contenders import Product, contenders_of
from tests.bench.faults import Fault
from tests.bench.results import Cells
from tests.bench.services import POSTGRES

TITLE = "Write downtime of Postgres with asynchronous replication (median; shorter is better)"
PANELS = {Fault.SERVICE_KILLED: "Postgres is killed", Fault.HOST_DEAD: "The primary's host dies"}
WIDTH_PX = 720
LABELS_PX = 160
PANEL_PX = 280
BAR_PX = 205
ROW_PX = 22
STYLE = (
    "text{font:13px sans-serif;fill:#1f2328}.bold{font-weight:bold}.card{fill:#fff;stroke:#d0d7de}.peer{fill:#8c959f}.own{fill:#0969da}"
    "@media(prefers-color-scheme:dark){text{fill:#e6edf3}.card{fill:#161b22;stroke:#3d444d}.peer{fill:#768390}.own{fill:#4493f8}}"
)


def draw(cells: Cells) -> str:
    """Return the chart as SVG. Both panels have the same linear scale."""
    contenders = [entry for entry in contenders_of(POSTGRES) if entry.has_default_replication]
    medians_s = {(entry.name, fault): table.median_s(cells[entry.name, fault]) for entry in contenders for fault in PANELS}
    longest_s = max(table.BOUND_S if value == math.inf else value for value in medians_s.values())
    shapes = [_text(16, 26, TITLE, "bold"), *(_text(x, 54, PANELS[fault]) for x, fault in _panels())]
    y = 46
    category = ""
    for contender in contenders:
        y += ROW_PX
        if contender.category != category:
            y = y + 10
            category = contender.category
            shapes.append(_text(16, y, category, "bold"))
        shapes.append(_text(88, y, contender.product.value))
        for x, fault in _panels():
            median_s = medians_s[contender.name, fault]
            width = max(1.0, BAR_PX * min(1.0, median_s / longest_s))
            css_class = "own" if contender.product is Product.QUORATE else "peer"
            shapes.append(f'<rect class="{css_class}" x="{x}" y="{y - 12}" width="{width:.1f}" height="15"/>')
            shapes.append(_text(x + width + 6, y, f"{table.format_seconds(median_s)} s"))
    height = y + 18
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH_PX}" height="{height}" viewBox="0 0 {WIDTH_PX} {height}" role="img">',
        f"<title>{TITLE}</title>",
        f"<style>{STYLE}</style>",
        f'<rect class="card" x="0.5" y="0.5" width="{WIDTH_PX - 1}" height="{height - 1}" rx="6"/>',
        *shapes,
        "</svg>",
    ]
    return "".join(f"{line}\n" for line in lines)


def _panels() -> Iterator[tuple[int, Fault]]:
    return ((LABELS_PX + number * PANEL_PX, fault) for number, fault in enumerate(PANELS))


def _text(x: float, y: int, text: str, css_class: str = "plain") -> str:
    return f'<text class="{css_class}" x="{x:.1f}" y="{y}">{escape(text)}</text>'
