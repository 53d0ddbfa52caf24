"""The rule for every procedure of the manual: it sends no critical message, and no advice that would do harm."""

import re
from collections.abc import Iterable, Iterator

from tests.lab.measurement.pager import Notification

HARMFUL_ADVICE = re.compile(r"quorate (reinit|recover|failover)\b(?![^`\n]*`)|slot quorate_[^\n]*?\b[Dd]rop |Fix this error")
"""Each would discard data, or has the operator repair what was stopped on purpose. A command in backquotes is one that is running."""


def disturbances(notifications: Iterable[Notification]) -> Iterator[str]:
    """Yield a message for each notification that planned work must not cause."""
    for notification in notifications:
        if "[CRITICAL]" in notification.text:
            yield f"planned work has paged: {notification.text}"
        elif HARMFUL_ADVICE.search(notification.text):
            yield f"planned work has caused harmful advice: {notification.text}"
