"""Adds the check results of the other nodes to the status document, so that any node can show them all. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from agent.coordination.health_report import ReceivedHealthReport, ReportedCheck
from agent.reporting.status import OtherCheck, OtherNode
from agent.toolkit.instant import Instant


def other_nodes(pages: Mapping[str, str], heard: Mapping[str, ReceivedHealthReport], now: Instant) -> tuple[OtherNode, ...]:
    """Each node of `pages`, heard or not."""
    return tuple(replace(_other(name, heard.get(name), now), page=pages[name]) for name in sorted(pages))


def _other(name: str, heard: ReceivedHealthReport | None, now: Instant) -> OtherNode:
    if heard is None or heard.at is None:
        return OtherNode(name)
    said = heard.bulletin
    return OtherNode(name, heard.age_s(now), said.version, said.healthy_checks, tuple(_check(*each) for each in sorted(said.ill.items())))


def _check(name: str, told: ReportedCheck) -> OtherCheck:
    return OtherCheck(name, told.status.value, told.for_s, told.sentence)
