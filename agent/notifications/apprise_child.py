"""Sends one notification through Apprise. It runs as a child process, because Apprise needs 54 MB and half a second to load.

It reads one JSON object from standard input, so that no URL appears in the process arguments, and prints one with the result for each URL.
Of Apprise's log only a status is passed on, because the rest may contain secrets. It imports nothing from quorate.
"""

from __future__ import annotations

import json
import logging
import re
import sys
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar

AT_ONCE = 8
KINDS = {"bad": "failure", "fair": "warning", "good": "success"}
STATUS = re.compile(r"error=(\d{3})\b")
CAUSES = {"CERTIFICATE_VERIFY_FAILED": "the server's certificate failed verification", "ProxyError": "the proxy failed or refused"}
"""Apprise logs why a connection failed only at the debug level."""


COMPLAINTS: ContextVar[list[str]] = ContextVar("complaints")
"""The failure causes for the current URL. Apprise passes the context on to the threads that send."""


class LogCapture(logging.Handler):
    """Captures the cause of a failure from Apprise's log."""

    def emit(self, record: logging.LogRecord) -> None:
        words = record.getMessage()
        status = STATUS.search(words)
        if record.levelno < logging.WARNING:
            COMPLAINTS.get([])[:0] = [cause for mark, cause in CAUSES.items() if mark in words]
        elif status is not None:
            COMPLAINTS.get([]).append(f"HTTP {status[1]}")
        elif "onnection error" in words:
            COMPLAINTS.get([]).append("connection failed")


def main() -> int:
    """Send the notification that standard input describes, and print the results."""
    try:
        import apprise  # noqa: PLC0415 - a missing package is reported as a result
    except ImportError:
        return _answer({"missing": True})
    given = json.load(sys.stdin)
    logger = logging.getLogger("apprise")
    logger.handlers = [LogCapture()]
    logger.propagate = False
    logger.setLevel(logging.DEBUG)

    def send(address: str) -> dict[str, object]:
        complaints: list[str] = []
        COMPLAINTS.set(complaints)
        one = apprise.Apprise()
        try:
            if not one.add(address):
                return {"taken": False, "said": "Apprise does not support this URL"}
            kind = apprise.NotifyType(KINDS[given["level"]])
            taken = one.notify(body=given["body"], title=given["title"], notify_type=kind, body_format=apprise.NotifyFormat.TEXT)
        except Exception as error:  # noqa: BLE001 - any of 190 services may fail, and must not stop the others
            return {"taken": False, "said": f"Apprise failed: {type(error).__name__}"}
        return {"taken": bool(taken), "said": "accepted" if taken else next(iter(complaints), "rejected")}

    with ThreadPoolExecutor(AT_ONCE) as threads:
        return _answer({"addresses": list(threads.map(send, given["addresses"]))})


def _answer(value: object) -> int:
    sys.stdout.write(json.dumps(value) + "\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
