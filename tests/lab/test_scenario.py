"""A scenario file is read strictly, with one line a mistake, and an outcome is judged as it says."""

from __future__ import annotations

import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest
import yaml
from pydantic import JsonValue

from tests.lab.engines.base import Keys
from tests.lab.group_file import changed, configuration, members_in, priorities
from tests.lab.network import LabFailed
from tests.lab.running import GroupOutcome, Outcome, judge
from tests.lab.scenario import BadScenario, load, parse
from tests.lab.steps import Disk, Event, Fault

ROOT = Path(__file__).resolve().parents[2]
ALL = sorted((Path(__file__).parent / "scenarios").glob("*.yaml"))
FROM_THE_ISSUE = """
hosts: {h1: {}, h2: {}, h3: {}}
start: {leader: h2, consul_leader: h2}
group: {engine: postgres, durability: sync, lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, vip: 192.0.2.100/24}
workload: {every: 20ms, through: vip}
steps:
  - {at: 5s, fault: kill_service, host: leader}
  - {at: 25s, fault: heal}
until: 40s
expect: {outage_s_max: 2, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
"""
TWO_SITES = """\
hosts: {e1: {site: east}, e2: {site: east}, w1: {site: west}}
links: [{between: [east, west], round_trip: 50ms}]
consul: per_site
"""


@pytest.mark.parametrize("file", ALL, ids=lambda file: file.stem)
def test_every_scenario_is_right_and_says_what_it_is_about(file: Path) -> None:
    assert load(file).about


def test_the_issue_s_own_example() -> None:
    scenario = parse(FROM_THE_ISSUE, "x")
    assert scenario.steps[0].at == 5
    assert scenario.workload.every == 0.02
    assert scenario.until == 40
    assert scenario.expect.outage_s_max == 2


def test_three_hosts_and_the_leader_s_address_by_default() -> None:
    scenario = parse("steps: [{at: 1500ms, fault: heal}]", "x")
    assert scenario.members == ("h1", "h2", "h3")
    assert scenario.through == "leader"
    assert scenario.until is None


def test_a_step_without_a_time_stays_behind_the_one_above() -> None:
    steps = "[{at: 5s, command: a}, {after: whole, command: b}, {at: 7s, after: takeover, command: c}, {at: 1s, command: d}]"
    scenario = parse(f"steps: {steps}", "x")
    assert [(step.command, step.after) for step in scenario.ordered_steps] == [
        ("d", None),
        ("a", None),
        ("b", Event.WHOLE),
        ("c", Event.TAKEOVER),
    ]
    assert parse(f"steps: {steps}\nuntil: whole", "x").until is Event.WHOLE


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        ("", "x:1: the file is empty; expected keys and values"),
        ("hots: {}", "x:1: hots: unknown key (did you mean hosts?)"),
        ("steps:\n  - {at: 5, fault: heal}", "x:2: steps[0].at: expected a duration with a unit"),
        ("steps: [{at: 1s, fault: kil}]", "expected one of kill_service"),
        ("steps:\n  - {fault: heal}", "x:2: steps[0]: expected `at`, `wait` or `after`"),
        ("steps: [{after: 3s, fault: heal}]", "x:1: steps[0].after: expected one of whole, takeover"),
        ("steps: [{at: 1s}]", "expected exactly one of `fault`, `command` and `shell`"),
        ("steps: [{at: 1s, fault: heal, command: pause main}]", "expected exactly one of"),
        ("steps: [{at: 1s, fault: kill_service}]", "kill_service needs `host`"),
        ("steps: [{at: 1s, shell: x, command: y}]", "expected exactly one of"),
        ("steps: [{at: 1s, shell: x, share: 3%}]", "a script takes no `share`"),
        ("before: [{host: h9, shell: x}]", "x:1: before[0].host: h9: no such host"),
        ("steps: [{at: 1s, fault: heal, host: h1}]", "x:1: steps[0].host: heal takes no `host`"),
        ("steps: [{at: 1s, fault: kill_service, host: [leader, h9]}]", "h9: no such host"),
        ("steps: [{at: 1s, fault: kill_service, host: witness}]", "witness: this scenario has none"),
        ("steps: [{at: 1s, fault: partition, a: h1}]", "partition needs `b`"),
        ("steps: [{at: 1s, fault: host_up, host: h1, stay: dead}]", "host_up takes no `stay`"),
        ("steps: [{at: 1s, fault: kill_agent, host: h1, watchdog: true}]", "kill_agent takes no `watchdog`"),
        ("steps: [{at: 1s, fault: freeze_service}]", "freeze_service needs `host`"),
        ("steps: [{at: 1s, fault: freeze_host, host: h1, watchdog: true}]", "freeze_host takes no `watchdog`"),
        ("steps: [{at: 1s, fault: one_way}]", "one_way needs `from` and `to`"),
        ("steps:\n  - {at: 1s, fault: one_way, from: h1, to: h7}", "x:2: steps[0].to: h7: no such host"),
        ("steps: [{at: 1s, fault: one_way, from: h1, to: h2, host: h3}]", "one_way takes no `host`"),
        ("steps: [{at: 1s, fault: loss, host: h1}]", "loss needs `share`"),
        ("steps: [{at: 1s, fault: loss, host: h1, share: 0.3}]", "x:1: steps[0].share: expected a share such as 30%"),
        ("steps: [{at: 1s, fault: loss, host: h1, share: 101%}]", "expected a share such as 30%"),
        ("steps: [{at: 1s, fault: kill_agent_during, host: h1}]", "kill_agent_during needs `during`"),
        (
            "steps: [{at: 1s, fault: kill_agent_during, host: h1, during: Raise/seal}]",
            "expected COMMAND/STEP such as PromoteService/promote",
        ),
        ("steps: [{at: 1s, fault: cpu_hog, host: h1, per_core: 99}]", "steps[0].per_core: "),
        ("steps: [{at: 1s, fault: memory_hog, host: h1}]", "memory_hog needs `share`"),
        ("steps: [{at: 1s, fault: disk_full, host: h1, of: boot}]", "steps[0].of: expected one of data, state"),
        ("steps: [{at: 1s, fault: disk_full, host: h1}]", "disk_full needs `of`"),
        ("steps: [{at: 1s, fault: clock_step, host: h1, by: 1h}]", "expected a signed duration such as +1h"),
        ("steps: [{at: 1s, fault: clock_step, host: h1, by: +1}]", "expected a"),
        ("steps: [{at: 1s, fault: config_change, host: h1}]", "config_change needs `set`"),
        ("steps: [{at: 1s, fault: config_change, host: h1, set: {Groups: 1}}]", "expected a key of quorate.yaml with dots"),
        ("steps: [{at: 1s, command: pause main, share: 30%}]", "a command takes no `share`"),
        ("steps: [{at: 5s, fault: heal}]\nuntil: 5s", "expected a time after the last step"),
        ("until: healed", "x:1: until: expected a duration with a unit"),
        ("until: [whole]", "x:1: until: expected a duration with a unit"),
        ("until: -5s", "x:1: until: expected a duration with a unit"),
        ("until: 1s\nuntil: 2s", "x:2: until"),
        ("hosts: {h1: {witness: true}}", "at least one host must run the service"),
        ("hosts: {leader: {}}", "a meaning of its own"),
        ("hosts: {h1: {}, h2: {witness: true}}\nstart: {leader: h2}", "expected a host that runs the service: h1"),
        ("engine: mysql", "x:1: engine: expected one of postgres, "),
        ("start: {consul_leader: h7}", "expected a host: h1, h2, h3"),
        ("workload: {through: vip}", "there is no vip in `group`"),
        ("workload: {every: 0s}", "expected more than 0s"),
        ("group: {follows_leader: {dns: unbound}}", "x:1: group.follows_leader.dns: expected one of bind, powerdns"),
        ("group: {follows_leader: {consul: main}}", "x:1: group.follows_leader.consul: unknown key (did you mean consul_service?)"),
        ("group: {vip: 192.0.2.100/24, follows_leader: {dns: bind}}", "x:1: group.vip: expected it in `follows_leader`"),
        ("group: {follows_leader: {dns: bind}}\nworkload: {through: vip}", "there is no vip in `group`"),
        ("expect: {vip_lag_s_max: 2}", "the client does not write through a vip"),
        ("expect: {dns_lag_s_max: 2}", "there is no name in `group.follows_leader`"),
        ("steps: [{at: 1s, fault: dns_down}]", "x:1: steps[0].fault: there is no dns in `group.follows_leader`"),
        (TWO_SITES.replace("w1: {site: west}", "w1: {site: west}, w2: {}"), "x:1: hosts.w2: expected a `site`"),
        (TWO_SITES.replace("[east, west]", "[east, wets]"), "x:2: links: expected one for each pair of sites: east and west"),
        ("hosts: {h1: {site: east}}", "expected at least two sites, or none"),
        ("consul: per_site", "per_site needs exactly two sites"),
        (TWO_SITES + "steps: [{at: 1s, fault: link_cut, between: [east, north]}]", "steps[0].between: north: no host is in this site"),
        (TWO_SITES + "other_groups: {proxy: {engine: service, vips: {east: 192.0.2.100/24}}}", "vips: expected one for each site"),
        ("other_groups: {main: {engine: redis}}", "other_groups.main: expected another name"),
        ("expect: {phases: {failback: {outage_s_max: 1}}}", "expect.phases.failback: no step has this `phase`"),
        ("expect: {leader_changes: some}", "expected a whole number"),
    ],
)
def test_a_mistake_is_one_line(text: str, sentence: str) -> None:
    with pytest.raises(BadScenario) as caught:
        parse(text, "x")
    assert len(caught.value.problems) == 1
    assert sentence in caught.value.problems[0]
    assert "\n" not in caught.value.problems[0]


def test_a_bad_file_and_a_missing_one_are_64(tmp_path: Path) -> None:
    bad = tmp_path / "bad.yaml"
    bad.write_text("hots: {}\n")
    for arguments in ([str(bad)], [str(tmp_path / "none.yaml")], [], [str(bad), "--wrong"]):
        command = [sys.executable, "-m", "tests.lab", "run", *arguments]
        done = subprocess.run(command, check=False, capture_output=True, text=True, cwd=ROOT)
        assert done.returncode == 64
        assert len(done.stderr.splitlines()) == 1
        assert not done.stdout


def test_every_fault_of_the_issue_is_known() -> None:
    named = "kill_service kill_agent freeze_agent kill_watchdog host_down host_up partition consul_leader_kill consul_down consul_up heal"
    named += (
        " freeze_watchdog freeze_service freeze_host one_way loss kill_agent_during cpu_hog memory_hog disk_full clock_step config_change"
    )
    assert {fault.value for fault in Fault} >= set(named.split())


def test_what_the_new_faults_are_given() -> None:
    steps = """
      - {at: 1s, fault: one_way, from: leader, to: [standby, client]}
      - {at: 2s, fault: loss, host: all, share: 30%}
      - {at: 3s, fault: clock_step, host: h1, by: -1h}
      - {at: 4s, fault: kill_agent_during, host: standby, during: PromoteService/seal}
      - {at: 5s, fault: disk_full, host: leader, of: state}
      - {at: 6s, fault: config_change, host: h1, set: {groups.main.max_lag: 1MiB}}
      - {at: 7s, fault: freeze_agent, host: leader, watchdog: true}
    """
    scenario = parse(f"steps:{steps}", "x")
    one_way, loss, clock, crash, disk, change, freeze = scenario.steps
    assert (one_way.from_, one_way.to) == ("leader", ("standby", "client"))
    assert one_way.name == "one_way leader -> standby, client"
    assert loss.share == 0.3
    assert clock.by == -3600
    assert crash.name == "kill_agent_during standby PromoteService/seal"
    assert disk.of is Disk.STATE
    assert freeze.name == "freeze_agent leader and its watchdog"
    assert change.set == {"groups.main.max_lag": "1MiB"}
    assert scenario.small_disks == {Disk.STATE}
    assert scenario.steps_clocks


def test_nothing_is_small_or_faked_unless_a_step_says_so() -> None:
    scenario = parse(FROM_THE_ISSUE, "x")
    assert not scenario.small_disks
    assert not scenario.steps_clocks


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({"a.b": 2}, {"a": {"b": 2, "c": 3}}),
        ({"a.b": None}, {"a": {"c": 3}}),
        ({"d.e": "x"}, {"a": {"b": 1, "c": 3}, "d": {"e": "x"}}),
    ],
)
def test_a_key_of_the_configuration_is_changed(changes: dict[str, JsonValue], expected: dict[str, JsonValue]) -> None:
    assert yaml.safe_load(changed("a: {b: 1, c: 3}", changes)) == expected


def test_below_a_value_there_is_no_section() -> None:
    with pytest.raises(LabFailed, match=r"a\.b\.c: b is no section"):
        changed("a: {b: 1}", {"a.b.c": 2})


def test_the_configuration_has_the_group_s_keys_over_the_lab_s() -> None:
    scenario = parse(
        FROM_THE_ISSUE.replace("durability: sync", "durability: async, quorum: {patience: 3s}, members: {h3: {nofailover: true}}"), "x"
    )
    addresses = {"h1": "192.0.2.11", "h2": "192.0.2.12", "h3": "192.0.2.13"}
    places = {"state": Path("/s"), "secrets": Path("/k")}
    keys = Keys({"port": 5432}, {name: {"data_dir": f"/{name}"} for name in addresses})
    tree = yaml.safe_load(yaml.safe_dump(configuration(scenario, addresses, "h2", places, keys)))
    assert tree["coordination"]["consul"]["url"] == ["http://192.0.2.12:8500", "http://192.0.2.11:8500", "http://192.0.2.13:8500"]
    group = tree["groups"]["main"]
    assert group["members"]["h3"] == {"priority": 80, "data_dir": "/h3", "nofailover": True}
    assert group["quorum"] == {"patience": "3s"}
    assert group["lease"] == {"ttl": "2s", "renew": "400ms", "fence_budget": "300ms"}
    assert group["follows_leader"] == [{"vip": {"address": "192.0.2.100/24", "interface": "eth0"}}]
    assert "vip" not in group


def test_each_site_has_its_own_consul_and_its_own_vip() -> None:
    scenario = parse(TWO_SITES + "other_groups: {proxy: {engine: service, vips: {east: 192.0.2.100/24, west: 192.0.2.101/24}}}", "x")
    addresses = {"e1": "192.0.2.11", "e2": "192.0.2.12", "w1": "192.0.2.13"}
    places = {"state": Path("/s"), "secrets": Path("/k")}
    tree = yaml.safe_load(yaml.safe_dump(configuration(scenario, addresses, "e2", places, Keys({}), other_keys={"proxy": Keys({})})))
    assert tree["coordination"]["consul"] == {
        "sites": {"east": {"url": ["http://192.0.2.12:8500", "http://192.0.2.11:8500"]}, "west": {"url": ["http://192.0.2.13:8500"]}}
    }
    assert {name: node["site"] for name, node in tree["nodes"].items()} == {"e1": "east", "e2": "east", "w1": "west"}
    assert [each["vip"]["site"] for each in tree["groups"]["proxy"]["follows_leader"]] == ["east", "west"]


def test_who_has_to_stream_is_whom_the_file_names() -> None:
    assert members_in("groups: {main: {members: {h1: {priority: 1}, h2: }}}") == {"h1", "h2"}


def test_what_follows_the_leader_in_short_and_in_quorate_s_own_form() -> None:
    def followers(text: str) -> JsonValue:
        scenario = parse(f"group: {{follows_leader: {text}}}", "x")
        places = {"state": Path("/s"), "secrets": Path("/k")}
        addresses = {"h1": "192.0.2.11", "h2": "192.0.2.12"}
        tree = configuration(scenario, addresses, "h2", places, Keys({}), {"provider": "powerdns"} if scenario.followers.dns else None)
        return yaml.safe_load(yaml.safe_dump(tree))["groups"]["main"]["follows_leader"]

    assert followers("{vip: 192.0.2.100/24, dns: powerdns, consul_service: db}") == [
        {"vip": {"address": "192.0.2.100/24", "interface": "eth0"}},
        {"dns": {"provider": "powerdns"}},
        {"consul_service": {"name": "db", "url": "http://192.0.2.12:8500"}},
    ]
    assert followers("[{haproxy: {backend: db}}]") == [{"haproxy": {"backend": "db"}}]


def test_who_is_to_lead_first_has_the_highest_priority() -> None:
    assert priorities(parse(FROM_THE_ISSUE, "x")) == {"h2": 100, "h1": 90, "h3": 80}


GOOD = Outcome("x", outage_s=1.5, acknowledged=100, acknowledged_lost=0, leader_changes=1, all_streaming=True, fenced_after_s=2.0)


@pytest.mark.parametrize(
    ("changes", "expect", "sentence"),
    [
        ({"outage_s": 2.5}, "outage_s_max: 2", "outage_s: 2.5, at most 2 expected"),
        ({}, "outage_s_min: 2", "outage_s: 1.5, at least 2 expected"),
        ({"consul_outage_s": 0.25}, "outage_s_over_consul_max: 1", "outage_s over Consul's own: 1.25, at most 1 expected"),
        ({"acknowledged_lost": 1}, "acknowledged_lost_max: 0", "acknowledged_lost: 1, at most 0 expected"),
        ({"acknowledged_lost": None}, "acknowledged_lost_max: 0", "acknowledged_lost: cannot be told"),
        ({"writable_overlap_s": 0.001}, "writable_overlap_s_max: 0", "writable_overlap_s: 0.001, at most 0 expected"),
        ({"writable_locally_s": 3.0}, "writable_locally_s_max: 2", "writable_locally_s: 3"),
        ({"leader_changes": 2}, "leader_changes: 1", "leader_changes: 2, 1 expected"),
        ({"leader_changes": 2}, "leader_changes_max: 1", "leader_changes: 2, at most 1 expected"),
        ({"all_streaming": False}, "all_streaming: true", "all_streaming: False, True expected"),
        ({"fenced_after_s": None}, "fenced_after_s_max: 3", "fenced_after_s: None, at most 3 expected"),
        ({"new_primary_after_s": None}, "new_primary_after_s_max: 4", "new_primary_after_s: None, at most 4 expected"),
        ({"vip_lag_s": 2.5}, "vip_lag_s_max: 2", "vip_lag_s: 2.5, at most 2 expected"),
        ({}, "dns_lag_s_max: 2", "dns_lag_s: None, at most 2 expected"),
        ({"dns_lag_s": 2.5}, "dns_lag_s_max: 2", "dns_lag_s: 2.5, at most 2 expected"),
        ({"new_primary_after_s": 4.5}, "new_primary_after_s_max: 4", "new_primary_after_s: 4.5, at most 4 expected"),
        ({}, "writable_overlap_s_min: 1", "main: writable_overlap_s: 0, at least 1 expected"),
        ({"overlap_after_heal_s": 5.5}, "overlap_after_heal_s_max: 5", "main: overlap_after_heal_s: 5.5, at most 5 expected"),
        ({}, "notified_after_s_max: 30", "notified_after_s: None, at most 30 expected"),
        ({"consul_elections": 1}, "consul_elections: 0", "consul_elections: 1, 0 expected"),
        ({"failsafe_periods": 1}, "failsafe_periods: 0", "failsafe_periods: 1, 0 expected"),
        ({}, "crashes_min: 1", "crashes: 0, at least 1 expected"),
        ({"blind_s": 1.2}, "leader_changes: 1", "blind_s: 1.2, at most 1 expected"),
        ({"blind_s": 2.6, "watched_s": 50.0}, "leader_changes: 1", "blind_s: 2.6, at most 2.5 expected"),
        ({"acknowledged": 0}, "leader_changes: 1", "acknowledged: 0, the writer never succeeded"),
    ],
)
def test_what_does_not_hold_is_one_sentence(changes: dict[str, object], expect: str, sentence: str) -> None:
    scenario = parse(f"group: {{follows_leader: {{vip: 192.0.2.100/24, dns: bind}}}}\nexpect: {{{expect}}}", "x")
    outcome = Outcome(**{**GOOD.as_json(), **changes})
    (failed,) = judge(scenario, outcome)
    assert sentence in failed


def test_the_limits_of_a_phase_and_of_split_brain_apply_to_every_group() -> None:
    expect = "{writable_overlap_s_max: 0, phases: {back: {outage_s_max: 2, acknowledged_lost_max: 0}}}"
    scenario = parse(f"steps: [{{wait: 1s, phase: back, fault: heal}}]\nexpect: {expect}", "x")
    others = {"cache": GroupOutcome({"back": 1.0}, {"back": 3}, 0.5), "queue": GroupOutcome({"back": 1.0}, None, 0.0)}
    assert judge(scenario, replace(GOOD, outages_s={"back": 2.5}, lost_by_phase={"back": 0}, other_groups=others)) == [
        "writable_overlap_s of cache: 0.5, at most 0 expected",
        "main: outage_s of back: 2.5, at most 2 expected",
        "cache: acknowledged_lost of back: 3, at most 0 expected",
        "queue: acknowledged_lost of back: None, at most 0 expected",
    ]


def test_untimed_a_late_change_is_fine_and_none_or_two_primaries_are_not() -> None:
    timed = parse("expect: {outage_s_max: 2, fenced_after_s_max: 3, writable_overlap_s_max: 0}", "x")
    untimed = timed.untimed
    late = replace(GOOD, outage_s=99.0, fenced_after_s=99.0)
    assert len(judge(timed, late)) == 2
    assert judge(untimed, late) == []
    assert len(judge(untimed, replace(late, fenced_after_s=None, writable_overlap_s=0.001))) == 2


def test_untimed_a_short_lease_is_stretched_and_the_steps_keep_their_order() -> None:
    steps = "[{at: 2s, fault: consul_down}, {after: whole, fault: heal}, {at: 1s, fault: heal}]"
    slow = parse(f"{{group: {{lease: {{ttl: 2s, renew: 400ms, failsafe: false}}}}, steps: {steps}, until: 4s}}", "x").untimed
    assert slow.group == {"lease": {"ttl": "5s", "renew": "1s", "failsafe": False}}
    assert ([step.at for step in slow.ordered_steps], slow.until) == ([2.5, 5.0, 0.0], 10.0)
    assert parse("{group: {lease: {ttl: 8s}}, until: 4s}", "x").untimed.until == 4.0
    assert parse("{group: {lease: {ttl: 2}}}", "x").untimed.group == {"lease": {"ttl": 2}}, "quorate itself says what is wrong"


def test_what_holds_and_what_is_not_asked_is_silent() -> None:
    assert judge(parse(FROM_THE_ISSUE, "x"), GOOD) == []
    assert judge(parse("until: 1s", "x"), Outcome("x", outage_s=99, acknowledged=1)) == []
