"""The labels that a check adds to its metrics, and through them to its alerts. Pure."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator

from agent.configuration.parsing.document import Path, Problem

MAX_LABELS = 10
MAX_VALUE_LENGTH = 200
NAME_PATTERN = "[A-Za-z][A-Za-z0-9_]{0,62}"
RESERVED_NAMES = frozenset(
    {"alertname", "alertstate", "instance", "job", "le", "quantile"}
    | {"cause", "check", "group", "kind", "level", "resource", "severity", "state", "subject", "within"}
)
"""The labels that Prometheus sets, and those by which the shipped rules and routes match alerts."""


def label_problems(path: Path, labels: object) -> Iterator[Problem]:
    """Yield the errors in the value of a check's `labels`."""
    if not isinstance(labels, dict):
        yield Problem(path, "expected names and values, such as {team: shop}")
        return
    if len(labels) > MAX_LABELS:
        yield Problem(path, f"expected at most {MAX_LABELS} labels")
        return
    for name, value in labels.items():
        if name in RESERVED_NAMES:
            yield Problem((*path, name), "quorate or Prometheus sets this label; choose another name")
        elif not re.fullmatch(NAME_PATTERN, name):
            yield Problem((*path, name), "expected a name of up to 63 letters, digits and underscores that begins with a letter")
        elif not isinstance(value, str | int) or not 0 < len(str(value)) <= MAX_VALUE_LENGTH or not str(value).isprintable():
            yield Problem((*path, name), f"expected one line of text, with 1 to {MAX_VALUE_LENGTH} characters")


def labels_of(labels: object) -> dict[str, str]:
    """Return the labels as text, or none if the value is a plugin's own option of another form."""
    if not isinstance(labels, dict) or any(label_problems((), labels)):
        return {}
    return {name: label_text(value) for name, value in labels.items()}


def label_text(value: str | int) -> str:
    """Return a label's value as YAML spells it."""
    return str(value).lower() if isinstance(value, bool) else str(value)


def parse_label_filter(pairs: Collection[str]) -> dict[str, str]:
    """Parse texts such as `team=shop`, all of which a check must have. Raises ValueError."""
    matches = [re.fullmatch(f"({NAME_PATTERN})=(.{{1,{MAX_VALUE_LENGTH}}})", pair) for pair in pairs]
    labels = {match[1]: match[2] for match in matches if match is not None}
    if len(labels) < len(pairs) or len(labels) > MAX_LABELS:
        raise ValueError(f"expected NAME=VALUE, such as team=shop, for up to {MAX_LABELS} different names")
    return labels
