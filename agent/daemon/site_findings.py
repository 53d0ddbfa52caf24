"""Adds the findings about sites to a group's status. They need the configuration, and the views of the node's other groups."""

from __future__ import annotations

from dataclasses import replace

from agent.configuration.model import Configuration
from agent.configuration.site_expectations import companions, home_site, max_site_lag_s
from agent.node.parts import Parts
from agent.reporting.site_findings import SiteExpectations, placement_of, site_findings
from agent.reporting.status import GroupStatus
from agent.toolkit.instant import Instant


class SiteFindings:
    """Keeps what the current configuration expects of each group."""

    def __init__(self, parts: Parts) -> None:
        self._parts = parts
        self._configuration: Configuration | None = None
        self._expected: dict[str, SiteExpectations] = {}

    def added_to(self, group: GroupStatus, now: Instant) -> GroupStatus:
        expected = self._expectations().get(group.name)
        if expected is None:
            return group
        views = {name: loop.view for name, loop in self._parts.groups.items() if name in (group.name, *expected.companions)}
        placements = {name: placement_of(view, now) for name, view in views.items() if view is not None}
        return replace(group, findings=(*group.findings, *site_findings(group, expected, placements)))

    def _expectations(self) -> dict[str, SiteExpectations]:
        configuration = self._parts.configuration
        if configuration is not self._configuration:
            self._configuration = configuration
            self._expected = {}
            for name in (name for name, group in configuration.groups.items() if group.sites is not None):
                others = companions(configuration, name)
                home = next(filter(None, (home_site(configuration, each) for each in (name, *others))), None)
                self._expected[name] = SiteExpectations(max_site_lag_s(configuration.groups[name]), home, others)
        return self._expected
