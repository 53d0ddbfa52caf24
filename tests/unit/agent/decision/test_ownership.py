"""Tests of the verdict on an agent that asks to take part in a group. tests/lab/scenarios/owner has the same cases with real agents."""

from dataclasses import replace

import pytest

from agent.decision.ownership import Applicant, Credential, Evidence, Standing, Watch, advance, fingerprints_of, owner_to_adopt, place_of

HOSTS = {"pg1": "192.0.2.11", "pg2": "192.0.2.12", "edge1": "192.0.2.13"}
MOVED = {name: address.replace("192.0.2", "198.51.100") for name, address in HOSTS.items()}
RENAMED = {f"st-{name}": address for name, address in MOVED.items()}
ALL = frozenset(HOSTS)
OTHERS = ALL - {"pg2"}
NOBODY = frozenset()


def agent(node="pg2", hosts=HOSTS, keys=(b"key",), owner="", **facts):
    places = {name: place_of(name, address, f"{address}:8480") for name, address in hosts.items()}
    return Applicant(node, frozenset(hosts), Credential(owner, places[node], tuple(places.values()), fingerprints_of(keys)), **facts)


def group(hosts=HOSTS, keys=(b"key",), owner="X"):
    return Evidence(owner, frozenset(hosts), {name: agent(name, hosts, keys, owner).credential for name in hosts})


OWNED = group()
OF_0_6_0 = Evidence("", ALL, dict.fromkeys(HOSTS))
EMPTIED = replace(OWNED, recorded_owner="", voters=NOBODY)


def watched(applicant, evidence, beating, seconds, watch=None):
    """Return the watch after one read at once, and one for each second in which the agents of `beating` write their heartbeats."""
    watch = advance(watch or Watch(), applicant, evidence, NOBODY, 0.0, 1.0)
    for _ in range(seconds):
        watch = advance(watch, applicant, evidence, beating, 1.0, 1.0)
    return watch


@pytest.mark.parametrize(
    ("applicant", "evidence", "standing"),
    [
        pytest.param(agent(owner="X"), OWNED, Standing.CONFIRMED, id="restart"),
        pytest.param(agent(owner="X", keys=(b"new",)), OWNED, Standing.CONFIRMED, id="restart with a new key"),
        pytest.param(agent(), OWNED, Standing.CONFIRMED, id="new pod"),
        pytest.param(agent(keys=(b"new", b"key")), OWNED, Standing.CONFIRMED, id="new pod with two keys"),
        pytest.param(agent("pg3", HOSTS | {"pg3": "192.0.2.14"}), OWNED, Standing.CONFIRMED, id="new member"),
        pytest.param(agent(hosts=MOVED, owner="X", owns_its_name=True), OWNED, Standing.CONFIRMED, id="leader with new addresses"),
        pytest.param(agent(owner="X"), Evidence(), Standing.CONFIRMED, id="lost coordinator"),
        pytest.param(agent(owner="X"), EMPTIED, Standing.CONFIRMED, id="standby site"),
        pytest.param(agent(owner="Y"), OWNED, Standing.CONFIRMED, id="group formed again"),
        pytest.param(agent(owner="X"), replace(OWNED, credentials=dict.fromkeys(HOSTS)), Standing.CONFIRMED, id="return beside successors"),
        pytest.param(agent(), Evidence(), Standing.TOLERATED, id="new group"),
        pytest.param(agent(has_used_store=True), OF_0_6_0, Standing.TOLERATED, id="upgrade"),
        pytest.param(agent(owns_its_name=True), OF_0_6_0, Standing.TOLERATED, id="upgraded leader without its state"),
        pytest.param(agent(owner="X", has_used_store=True), OF_0_6_0, Standing.TOLERATED, id="coordinator restored to before the owner"),
        pytest.param(
            agent(hosts=MOVED, has_used_store=True),
            replace(OWNED, credentials={**OWNED.credentials, "pg2": None}),
            Standing.TOLERATED,
            id="upgrade with a file that spells every address differently",
        ),
    ],
)
def test_agent_is_admitted_by_its_first_read(applicant, evidence, standing):
    assert watched(applicant, evidence, NOBODY, 0).standing is standing
    assert watched(applicant, evidence, OTHERS, 120).standing is standing


@pytest.mark.parametrize(
    ("applicant", "evidence", "standing"),
    [
        pytest.param(agent(hosts=HOSTS | {"pg2": "192.0.2.22"}), OWNED, Standing.CONFIRMED, id="replaced host"),
        pytest.param(agent(hosts=MOVED, owner="X"), OWNED, Standing.CONFIRMED, id="new addresses, or a cloned disk"),
        pytest.param(agent(keys=(b"new",)), OWNED, Standing.TOLERATED, id="new pod with a new key, or another namespace"),
        pytest.param(agent(keys=()), group(keys=()), Standing.CONFIRMED, id="new pod without keys"),
        pytest.param(agent(), OF_0_6_0, Standing.TOLERATED, id="new pod in an upgrade"),
        pytest.param(agent(hosts=MOVED, owner="Y"), OF_0_6_0, Standing.TOLERATED, id="same names beside 0.6.0"),
    ],
)
def test_agent_takes_over_a_name_only_if_that_is_silent(applicant, evidence, standing):
    assert watched(applicant, evidence, OTHERS, 2).standing is Standing.NAME_IN_DOUBT
    assert watched(applicant, evidence, OTHERS, 3).standing is standing
    assert watched(applicant, evidence, OTHERS, 2, watched(applicant, evidence, ALL, 1)).standing is standing, "one late heartbeat"
    refused = watched(applicant, evidence, ALL, 2)
    assert refused.standing is Standing.NAME_IN_USE
    assert watched(applicant, evidence, NOBODY, 120, refused).standing is Standing.NAME_IN_USE


@pytest.mark.parametrize(
    ("applicant", "evidence"),
    [
        pytest.param(agent("st-pg2", RENAMED, (b"other",)), OWNED, id="other names"),
        pytest.param(agent(hosts=MOVED, keys=(b"other",)), OWNED, id="same names"),
        pytest.param(agent(hosts=MOVED, keys=(b"other",), owner="Y"), OWNED, id="its own ID"),
        pytest.param(agent("pg3", HOSTS | {"pg3": "192.0.2.14"}, (b"other",)), OWNED, id="same addresses and a further node"),
        pytest.param(agent(hosts=MOVED, keys=(b"other",)), EMPTIED, id="emptied coordinator"),
        pytest.param(agent("st-pg2", RENAMED, has_used_store=True), OF_0_6_0, id="upgraded first"),
        pytest.param(agent(hosts=MOVED, has_own_primary=True), OWNED, id="copy with a running primary"),
        pytest.param(
            agent(keys=(b"other",)),
            replace(group(RENAMED), credentials={**OWNED.credentials, **group(RENAMED).credentials}),
            id="addresses of removed nodes",
        ),
    ],
)
def test_other_installation_is_refused_even_while_the_owner_is_down(applicant, evidence):
    assert watched(applicant, evidence, NOBODY, 0).standing is Standing.FOREIGN
    refused = watched(applicant, evidence, NOBODY, 120)
    assert refused.standing is Standing.FOREIGN
    assert watched(applicant, Evidence(), NOBODY, 120, refused).standing is Standing.FOREIGN, "the coordinator is lost"


@pytest.mark.parametrize("applicant", [agent(hosts=MOVED), agent("st-pg2", RENAMED)], ids=["same names", "other names"])
def test_only_the_owners_silence_tells_a_restore_from_a_copy(applicant):
    assert watched(applicant, OWNED, NOBODY, 59).standing is Standing.OWNER_IN_DOUBT
    restored = watched(applicant, OWNED, NOBODY, 60)
    assert restored.standing is Standing.TOLERATED
    assert watched(applicant, OWNED, frozenset({"edge1"}), 2, restored).standing is Standing.FOREIGN, "the owner returns"
    copy = watched(applicant, OWNED, frozenset({"edge1"}), 2)
    assert watched(applicant, OWNED, NOBODY, 120, copy).standing is Standing.FOREIGN


def test_restored_agents_do_not_take_each_other_for_the_owner():
    evidence = replace(OWNED, credentials={**OWNED.credentials, "pg1": None})
    assert watched(agent(hosts=MOVED), evidence, frozenset({"pg1"}), 60).standing is Standing.TOLERATED


def test_an_outage_of_the_coordinator_is_not_silence():
    applicant = agent(hosts=MOVED)
    assert advance(watched(applicant, OWNED, NOBODY, 0), applicant, OWNED, NOBODY, 600.0, 1.0).standing is Standing.OWNER_IN_DOUBT


def test_voter_that_precedes_the_owner_stays():
    applicant = agent(hosts=MOVED, keys=(b"other",))
    without_own_heartbeat = replace(OWNED, credentials={name: OWNED.credentials[name] for name in OTHERS})
    assert watched(applicant, without_own_heartbeat, OTHERS, 9, watched(applicant, Evidence(), NOBODY, 0)).standing is Standing.TOLERATED


def test_leader_is_the_first_to_adopt_the_recorded_id():
    recorded = replace(OF_0_6_0, recorded_owner="X")
    leader = agent(has_used_store=True, is_settled_leader=True)
    assert watched(agent(has_used_store=True), recorded, OTHERS, 9).standing is Standing.TOLERATED
    assert watched(leader, OF_0_6_0, OTHERS, 9).standing is Standing.TOLERATED
    assert watched(leader, recorded, OTHERS, 0).standing is Standing.CONFIRMED
    assert owner_to_adopt(leader, recorded) == owner_to_adopt(agent(owner="Y"), OWNED) == owner_to_adopt(agent(), EMPTIED) == "X"
