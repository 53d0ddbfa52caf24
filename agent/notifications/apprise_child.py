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

MAX_THREADS = 8
NOTIFY_TYPES = {"bad": "failure", "fair": "warning", "good": "success"}
HTTP_STATUS = re.compile(r"error=(\d{3})\b")
CAUSES = {"CERTIFICATE_VERIFY_FAILED": "the server's certificate failed verification", "ProxyError": "the proxy failed or refused"}
"""Apprise logs why a connection failed only at the debug level."""


FAILURE_CAUSES: ContextVar[list[str]] = ContextVar("complaints")
"""The failure causes for the current URL. Apprise passes the context on to the threads that send."""


class LogCapture(logging.Handler):
    """Captures the cause of a failure from Apprise's log."""

    def emit(self, record: logging.LogRecord) -> None:
        message = record.getMessage()
        status = HTTP_STATUS.search(message)
        if record.levelno < logging.WARNING:
            FAILURE_CAUSES.get([])[:0] = [cause for marker, cause in CAUSES.items() if marker in message]
        elif status is not None:
            FAILURE_CAUSES.get([]).append(f"HTTP {status[1]}")
        elif "onnection error" in message:
            FAILURE_CAUSES.get([]).append("connection failed")


def main() -> int:
    """Send the notification that standard input describes, and print the results."""
    try:
        import apprise  # noqa: PLC0415 - a missing package is reported as a result
    except ImportError:
        return _print_result({"missing": True})
    request = json.load(sys.stdin)
    logger = logging.getLogger("apprise")
    logger.handlers = [LogCapture()]
    logger.propagate = False
    logger.setLevel(logging.DEBUG)

    def send(address: str) -> dict[str, object]:
        causes: list[str] = []
        FAILURE_CAUSES.set(causes)
        client = apprise.Apprise()
        try:
            if not client.add(address):
                return {"taken": False, "said": "Apprise does not support this URL"}
            kind = apprise.NotifyType(NOTIFY_TYPES[request["level"]])
            is_delivered = client.notify(
                body=request["body"], title=request["title"], notify_type=kind, body_format=apprise.NotifyFormat.TEXT
            )
        except Exception as error:  # noqa: BLE001 - any of 190 services may fail, and must not stop the others
            return {"taken": False, "said": f"Apprise failed: {type(error).__name__}"}
        return {"taken": bool(is_delivered), "said": "accepted" if is_delivered else next(iter(causes), "rejected")}

    with ThreadPoolExecutor(MAX_THREADS) as threads:
        return _print_result({"addresses": list(threads.map(send, request["addresses"]))})


def _print_result(value: object) -> int:
    sys.stdout.write(json.dumps(value) + "\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
