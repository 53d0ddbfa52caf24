from dataclasses import replace

import pytest

from agent.configuration.loader import parse
from agent.configuration.site_expectations import companions, max_site_lag_s
from agent.reporting.site_findings import Placement, SiteExpectations, site_findings
from agent.reporting.status import SiteStatus
from tests.unit.agent.configuration.references.test_site_references import THREE_SITES
from tests.unit.agent.reporting.samples import document

BOTH = frozenset({"east", "west"})
(GROUP,) = document().groups


@pytest.mark.parametrize(
    ("own", "others", "home", "target"),
    [
        ("west", ["west"], "east", None),
        ("west", ["east"], "east", "east"),
        ("east", ["west", "west"], "east", None),  # the others have to move
        ("east", ["west", "west"], None, "west"),
        ("east", [None], None, None),
        (None, ["west"], "west", None),
    ],
)
def test_group_that_leads_apart_from_its_companions_names_the_site_to_move_to(own, others, home, target):
    placements = {GROUP.name: Placement(own, BOTH), **{f"g{number}": Placement(site, BOTH) for number, site in enumerate(others)}}
    found = site_findings(GROUP, SiteExpectations(60, home, ()), placements)
    assert [(finding.name, finding.subject, finding.degrades) for finding in found] == [("groups_apart", target, True)] * bool(target)


def test_groups_meet_away_from_home_if_one_has_no_running_member_there():
    placements = {GROUP.name: Placement("east", BOTH), "other": Placement("west", frozenset({"west"}))}
    assert [finding.subject for finding in site_findings(GROUP, SiteExpectations(60, "east", ()), placements)] == ["west"]


@pytest.mark.parametrize(("lag_s", "is_streaming", "names"), [(60, True, []), (61, True, ["site_behind"]), (61, False, [])])
def test_site_is_behind_unless_its_members_are_reported_already(lag_s, is_streaming, names):
    members = tuple(replace(member, site="west", receiving=is_streaming) for member in GROUP.members)
    group = replace(GROUP, members=members, sites=(SiteStatus("west", (), is_active=False, is_reachable=True, lag_s=lag_s),))
    found = site_findings(group, SiteExpectations(60, None, ()), {group.name: Placement("east", BOTH)})
    assert [finding.name for finding in found] == names


def test_groups_belong_together_unless_they_are_independent_or_prefer_different_sites():
    configuration = parse(THREE_SITES, "f", {})
    group = configuration.groups["pg"]

    def preferring(node):
        return group.model_copy(update={"members": {**group.members, node: group.members[node].model_copy(update={"priority": 200})}})

    independent = group.model_copy(update={"sites": group.sites.model_copy(update={"independent": True})})
    groups = {"anywhere": group, "east": preferring("e1"), "west": preferring("w1"), "alone": independent}
    configuration = configuration.model_copy(update={"groups": groups})
    assert [companions(configuration, name) for name in groups] == [("east", "west"), ("anywhere",), ("anywhere",), ()]
    assert max_site_lag_s(group) == 60
