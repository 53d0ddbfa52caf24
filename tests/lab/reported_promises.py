"""Compares what `status` and the notifications have said during each outage with how it has ended."""

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from tests.lab.group_file import API_PORT
from tests.lab.lab import Lab
from tests.lab.measurement.downtime import client_gaps
from tests.lab.measurement.processes import TimelineEntry
from tests.lab.measurement.promises import Statement, broken_promises, false_obstacles
from tests.lab.measurement.status_recorder import StatusRecorder
from tests.lab.scenario import GROUP


@contextmanager
def recording_status(lab: Lab) -> Iterator[StatusRecorder]:
    """Ask every agent for the group's status, more often if an expectation needs its times."""
    urls = {name: f"http://{host.address}:{API_PORT}" for name, host in lab.hosts.items()}
    interval_s = 0.5 if lab.scenario.expect.told_off_s_max is None else 0.1
    recorder = StatusRecorder(lab.observer, urls, lab.directory / "secrets" / "operator", GROUP, interval_s)
    recorder.start()
    try:
        yield recorder
    finally:
        recorder.stop()


def check_promises(lab: Lab, verdicts: Sequence[Statement], end_ns: int) -> Iterator[str]:
    """Yield what was said without evidence. A scenario that runs an earlier release is not judged."""
    if (lab.directory / "released").exists():
        return
    paragraphs = ((sent, text) for sent in lab.notifications() for text in re.split(r"\n(?=\[)", sent.text))
    notified = [Statement(sent.at_ns / 1e9, sent.node, text) for sent, text in paragraphs if f" {GROUP}: " in text]
    statements = sorted([*verdicts, *notified], key=lambda statement: statement.at_s)
    yield from broken_promises(statements, lab.ttl_s)
    yield from false_obstacles(statements, list(client_gaps(lab.client.ledger(), (), 0.0)), lab.step_periods_s, end_ns / 1e9)


def changes_of_verdict(verdicts: Sequence[Statement]) -> Iterator[TimelineEntry]:
    """Yield each verdict that differs from the node's previous one in more than its numbers and its cause."""
    previous: dict[str, str] = {}
    for verdict in verdicts:
        words = re.sub(r"[\d.]+ (s|min)|;.*?\. (?=[A-Z])", "", verdict.text)
        if previous.get(verdict.node) != words:
            previous[verdict.node] = words
            yield TimelineEntry(int(verdict.at_s * 1e9), f"status on {verdict.node}: {verdict.text}")
