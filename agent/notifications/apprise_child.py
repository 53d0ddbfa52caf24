"""Sends notifications through Apprise. It runs as a child process, because Apprise needs 54 MB and half a second to load.

It reads JSON from standard input, so that no URL appears in the process arguments, and prints an object with the result for each URL.
Of Apprise's log only a status is passed on, because the rest may contain secrets. It imports nothing from quorate.
"""

from __future__ import annotations

import json
import logging
import os
import re
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar
from importlib.util import find_spec
from typing import Any

lazy import apprise
lazy import requests
lazy from apprise import NotifyBase
lazy from apprise.plugins import jira, opsgenie

Json = dict[str, Any]
MAX_THREADS = 8
REQUEST_TIMEOUT_S = 15.0
INCIDENTS_TIMEOUT_S = 15.0
"""After this time no further incident is begun, so that the parent learns of those that were delivered."""
REFUSAL = re.compile(r"HTTP 4(?!08|29)\d\d")
"""The errors that may be due to the content of a request."""
OWN_INCIDENTS = re.compile(r"[?&]((dedup|alias|entity_id|external_id|thirdparty|tid|status)=|action=(?!map))")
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
    """Send the deliveries that standard input describes, and print the results."""
    if find_spec("apprise") is None:
        return _print_result({"missing": True})
    logger = apprise.logger  # loading Apprise configures it, so that must come first
    logger.handlers = [LogCapture()]
    logger.propagate = False
    logger.setLevel(logging.DEBUG)
    late = threading.Event()
    threading.Timer(INCIDENTS_TIMEOUT_S, late.set).start()
    with ThreadPoolExecutor(MAX_THREADS) as threads:
        return _print_result({"addresses": list(threads.map(lambda delivery: _deliver(delivery, late), json.load(sys.stdin)))})


def _deliver(delivery: Json, late: threading.Event) -> Json:
    """Deliver to one URL. Return the first error, and for a service that keeps incidents, the problems that it has accepted."""
    problems: list[str] = []
    errors: list[str] = []
    try:
        if (service := apprise.Apprise.instantiate(delivery["address"])) is None:
            return {"error": "Apprise does not support this URL"}
        if not (key_option := _key_option(service, delivery["address"])):
            return {"error": _send(service, delivery, None if "overflow=" in delivery["address"] else "split")}
        for incident in delivery["incidents"]:
            error = next(filter(None, (_send_incident(service, key_option, key, incident) for key in incident["keys"])), "")
            problems += [] if error else [incident["problem"]]
            errors += [error] if error else []
            if (error and not REFUSAL.fullmatch(error)) or late.is_set():
                break
    except Exception as error:  # noqa: BLE001 - any of 190 services may fail, and must not stop the others
        errors.append(f"Apprise failed: {type(error).__name__}")
    return {"error": next(iter(errors), ""), "problems": problems}


def _key_option(service: Any, address: str) -> str:
    """Return the option that names an incident, or "" if the service keeps none, or the URL says by itself what to do with them."""
    options = service.template_args
    if "map" not in options.get("action", {}).get("values", ()) or OWN_INCIDENTS.search(address):
        return ""
    return next((option for option in ("dedup", "alias", "entity_id") if option in options), "")


def _send_incident(service: Any, key_option: str, key: str, incident: Json) -> str:
    if incident["is_over"] and key_option == "alias":
        return _close_by_alias(service, key, incident["title"])
    keyed = apprise.Apprise.instantiate(f"{service.url()}&action=map&{key_option}={key}")
    assert keyed is not None
    level = "good" if incident["is_over"] else "bad" if incident["level"] == "bad" else "fair"
    return _send(keyed, {**incident, "level": level}, "truncate")


def _close_by_alias(service: Any, alias: str, note: str) -> str:
    """Close an alert of Opsgenie or Jira. Apprise closes only what it remembers having opened, which another node may have done."""
    alerts = (jira.JIRA_API_LOOKUP if isinstance(service, jira.NotifyJira) else opsgenie.OPSGENIE_API_LOOKUP)[service.region_name]
    try:
        response = requests.post(
            f"{alerts}/{alias}/close?identifierType=alias",
            json={"source": "quorate", "note": note},
            headers={"Authorization": f"GenieKey {service.apikey}"},
            verify=service.verify_certificate,
            timeout=service.request_timeout,
            allow_redirects=False,
        )
    except requests.RequestException:
        return "connection failed"
    return "" if response.status_code in range(200, 300) else f"HTTP {response.status_code}"


def _send(service: NotifyBase, content: Json, overflow: str | None) -> str:
    """Send the longest text that fits the service's limit, and the brief one if that is refused. Return the error, if both fail."""
    title = content["title"] if service.title_maxlen > 0 else ""  # it would only repeat the first line
    texts = content["texts"]
    if overflow is not None:
        service.overflow_mode = apprise.OverflowMode(overflow)
        texts = [text for text in texts if len(f"{title}\r\n{text}".encode()) <= service.body_maxlen] or texts[-1:]

    def notify(title: str, text: str) -> str:
        causes: list[str] = []
        FAILURE_CAUSES.set(causes)
        client = apprise.Apprise()
        client.add(service)
        result = client.notify(text, title, NOTIFY_TYPES[content["level"]], apprise.NotifyFormat.TEXT, timeout=REQUEST_TIMEOUT_S)
        return "" if result else next(iter(causes), "connection timed out" if result.timeout_count else "rejected")

    error = notify(title, texts[0])
    return "" if REFUSAL.fullmatch(error) and not notify(title and content["brief_title"], content["brief"]) else error


def _print_result(value: object) -> int:
    print(json.dumps(value), flush=True)  # noqa: T201 - the parent reads it
    return 0


if __name__ == "__main__":
    os._exit(main())  # without waiting for the timer, or for a thread that has timed out
