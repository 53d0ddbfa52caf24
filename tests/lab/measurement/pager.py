"""A webhook receiver, which records when each notification of the agents or of Alertmanager arrives.

python -m tests.lab.measurement.pager ADDRESS FILE        # a unit; runs until it is killed
"""

import json
import sys
from dataclasses import asdict, dataclass, field
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from tests.lab.measurement.polling_connection import now_ns

PORT = 9099
ALERTMANAGER = "Alertmanager"
OUTAGE_EVENTS = ("group.no_writes", "group.site_lost")


@dataclass(frozen=True)
class Notification:
    at_ns: int
    node: str
    text: str
    is_outage: bool
    """Whether it reports the beginning of a write outage, or the loss of the active site, as critical."""
    notices: list[str]
    """The event and the stage of each notice."""
    subjects: list[str]
    is_page: bool = False
    """Whether it reports the beginning of any critical problem."""
    sentences: list[str] = field(default_factory=list)


def read_notifications(file: Path) -> list[Notification]:
    text = file.read_text() if file.exists() else ""
    return [Notification(**json.loads(line)) for line in text[: text.rfind("\n") + 1].splitlines()]


def from_agent(body: dict[str, Any]) -> Notification:
    critical = {notice["event"] for notice in body["notices"] if (notice["stage"], notice["level"]) == ("began", "bad")}
    is_outage = not critical.isdisjoint(OUTAGE_EVENTS)
    notices = [f"{notice['event']} {notice['stage']}" for notice in body["notices"]]
    subjects = [notice["subject"] for notice in body["notices"]]
    return Notification(
        now_ns(),
        body["node"],
        body["text"],
        is_outage,
        notices,
        subjects,
        bool(critical),
        [notice["sentence"] for notice in body["notices"]],
    )


def from_alertmanager(body: dict[str, Any]) -> Notification:
    alerts = [f"{alert['labels']['alertname']} {alert['status']}" for alert in body["alerts"]]
    return Notification(now_ns(), ALERTMANAGER, ", ".join(alerts), is_outage=False, notices=alerts, subjects=[])


class Receiver(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        notification = from_alertmanager(body) if "alerts" in body else from_agent(body)
        with Path(sys.argv[2]).open("a") as file:
            file.write(json.dumps(asdict(notification)) + "\n")
        self.send_response(HTTPStatus.NO_CONTENT)
        self.end_headers()


if __name__ == "__main__":
    ThreadingHTTPServer((sys.argv[1], PORT), Receiver).serve_forever()
