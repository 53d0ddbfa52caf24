"""Tests `quorate doctor` on configuration files, against an agent's API, and against a real Consul."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from agent.configuration.loader import parse
from agent.decision.findings import Finding
from agent.preconditions.definition import Context
from agent.preconditions.definitions.advice import health
from agent.preconditions.testing import run_once
from agent.reporting.backup_status import BackupStatus
from agent.reporting.job_status import JobKindStatus, JobsStatus
from agent.reporting.status import WatchdogStatus
from tests.lab.servers.consul.consul import Acl, loopback_cluster
from tests.plugins.left_out import require_part
from tests.unit.agent.cli.conftest import Run, write_config
from tests.unit.agent.reporting.samples import ManualClock
from tests.unit.agent.web.fake_agent import FakeAgent

READY = """\
coordination: {consul: {url: "http://127.0.0.1:1"}}
api: {peer_key_file: /etc/quorate/peer.key, tokens_file: /etc/quorate/tokens.yaml}
nodes:
  pg1: {address: 192.0.2.11, api: "192.0.2.11:8480"}
  pg2: {address: 192.0.2.12, api: "192.0.2.12:8480"}
  edge: {address: 192.0.2.13, api: "192.0.2.13:8480"}
notifications: {team: {webhook: {url: "https://chat.example.test/hook"}}}
groups:
  main:
    engine: postgres
    members: {pg1: {}, pg2: {}}
    witnesses: [edge]
    durability: sync
    client: {dsn: host=192.0.2.100}
    backups: {pgbackrest: {stanza: main}}
    postgres: {data_dir: /var/lib/postgresql/main, socket_dir: /run/postgresql}
"""
RELEASED_TOPICS = (
    *("agent_unreachable", "async_durability", "configuration", "consul_acls", "consul_servers", "consul_timing", "consul_unreachable"),
    *("health", "local_coordinator", "missing_fence", "no_backup", "no_drill", "no_failover_candidate", "no_notification", "no_peer_key"),
    *("status_warning", "too_few_voters", "watchdog_privileges"),
)


def topics(quorate: Run, file: Path, *options: str) -> tuple[int, list[str]]:
    result = quorate("doctor", "--config", file, "--output", "json", *options)
    assert result.out, result.err
    report = json.loads(result.out)
    assert report["ready"] == (result.code == 0)
    assert all(finding["sentence"] and finding["remedy"] for finding in report["findings"])
    return result.code, [finding["topic"] for finding in report["findings"]]


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("", "", (0, [])),
        ("durability: sync", "durability: async", (1, ["async_durability"])),
        ("peer_key_file: /etc/quorate/peer.key, ", "", (1, ["no_peer_key"])),
        ("witnesses: [edge]", "fence: [seal]", (2, ["missing_fence", "too_few_voters"])),
        ("    backups: {pgbackrest: {stanza: main}}\n", "", (2, ["no_backup"])),
        ("{team: {webhook", "{team: {every: 1m, webhook", (1, ["no_notification"])),
        (", tokens_file: /etc/quorate/tokens.yaml", "", (1, ["configuration"])),
    ],
)
def test_each_risk_in_the_file_is_found_and_can_be_accepted(quorate: Run, tmp_path: Path, old: str, new: str, expected: tuple) -> None:
    file = tmp_path / "quorate.yaml"
    file.write_text(READY.replace(old, new))
    assert topics(quorate, file, "--offline") == expected
    assert topics(quorate, file, "--offline", *(f"--ignore={topic}" for topic in expected[1])) == (0, [])


def test_client_and_heartbeat_are_advised_without_failing_a_setup_that_an_earlier_release_called_ready(
    quorate: Run, tmp_path: Path
) -> None:
    file = tmp_path / "quorate.yaml"
    file.write_text(READY.replace("    client: {dsn: host=192.0.2.100}\n", ""))
    assert topics(quorate, file, "--offline") == (0, [])
    notes = json.loads(quorate("doctor", "--config", file, "--offline", "--output", "json").out)["notes"]
    assert [(note["name"], note["state"]) for note in notes] == [("client_configured", "failed"), ("heartbeat_configured", "failed")]
    assert notes[0]["remedy"] in quorate("doctor", "--config", file, "--offline").out
    file.write_text(READY.replace("{team:", '{pulse: {every: 1m, webhook: {url: "https://watch.example.test/"}}, team:'))
    assert json.loads(quorate("doctor", "--config", file, "--offline", "--output", "json").out)["notes"] == []


def compose_stack(directory: Path) -> Path:
    """Write the configuration of a stack whose agents are unreachable, and its failover.json."""
    (directory / "quorate").mkdir()
    adoption = {"service": "db", "superuser": "postgres", "port": 5432, "uid": 999, "gid": 999, "config_file": "", "network": "127.0.0"}
    adoption |= {"mount_target": "/data", "original_data_dir": "/data"}
    (directory / "quorate/failover.json").write_text(json.dumps(adoption))
    return write_config(directory / "quorate", 1, 2, 1)


def test_directory_of_a_stack_names_the_command_to_run(quorate: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert "no_backup" in topics(quorate, compose_stack(tmp_path), "--offline")[1]
    monkeypatch.chdir(tmp_path)
    result = quorate("doctor")
    assert (result.code, result.err) == (78, "this directory has a Compose stack. Run: docker compose exec quorate quorate doctor\n")


def test_removed_precondition_may_still_be_ignored_and_accepted(quorate: Run, dead_config: Path) -> None:
    before = topics(quorate, dead_config, "--offline")
    dead_config.write_text(f"{dead_config.read_text()}\npreconditions: {{accept: [{{name: quick_resynchronisation}}]}}\n")
    assert topics(quorate, dead_config, "--offline", "--ignore", "single_container") == before


def test_misspelt_topic_is_a_usage_error(quorate: Run, dead_config: Path) -> None:
    assert quorate("doctor", "--config", dead_config, "--ignore", "no_backups").code == 64


def test_risks_that_the_agents_report_are_found(quorate: Run, config: Path, fake_agent: FakeAgent) -> None:
    in_file = topics(quorate, config, "--offline")[1]

    def reported() -> set[str]:
        return set(topics(quorate, config)[1]) - set(in_file)

    (group,) = fake_agent.document.groups
    fake_agent.document = replace(
        fake_agent.document,
        groups=(replace(group, failover_possible=True, verdict=None, warnings=()),),
        check_verdicts=(),
        watchdog=WatchdogStatus(alive=True, real_time="yes"),
        jobs=JobsStatus(kinds=(JobKindStatus("pg-main", "kill-drill", last_success_wall_s=1.0),)),
    )
    assert reported() == {"agent_unreachable"}
    fake_agent.document = replace(
        fake_agent.document,
        groups=(replace(group, failover_possible=False, verdict=None, warnings=("a slot would be lost",)),),
        watchdog=WatchdogStatus(alive=True, real_time="permission denied"),
        jobs=JobsStatus(),
        competes_for_cpu=True,
    )
    assert reported() == {
        "agent_unreachable",
        "agent_priority",
        "no_failover_candidate",
        "status_warning",
        "watchdog_privileges",
        "no_drill",
    }


async def test_failing_backup_is_found_although_the_first_node_is_not_in_the_group(fake_agent: FakeAgent) -> None:
    outside = replace(fake_agent.document, node="edge", groups=(), check_verdicts=(), watchdog=None)
    member = replace(outside, node="pg1", backups=(BackupStatus("main", "pgbackrest", "pg1", 1.0, "unhealthy", "there is no backup"),))
    results = await run_once(health, Context(parse(READY, "f", {}), "", ManualClock(), statuses={"edge": outside, "pg1": member}))
    assert [(result.state, result.severity) for result in results] == [("failed", "critical")]


def test_the_agents_results_are_listed_once_and_only_failures_count(quorate: Run, config: Path, fake_agent: FakeAgent) -> None:
    slot = Finding("physical_slots", "pg1", "failed", "warning", "pg-main", "barman", "it is lost", "", "Keep it")
    login = Finding("postgres_logins", "pg2", "failed", "critical", "pg-main", "pg1", "it fails", "", "Repair it")
    unknown = Finding("of_a_newer_agent", "pg1", "unknown", "critical", sentence="it could not run")
    accepted = Finding("os_user", "pg1", "accepted", "critical", sentence="it is missing")
    (group,) = fake_agent.document.groups
    fake_agent.document = replace(
        fake_agent.document,
        groups=(replace(group, failover_possible=True, verdict=None, warnings=(slot.line,), findings=(login, slot, accepted)),),
        check_verdicts=(),
        preconditions=(slot, unknown, accepted, replace(login, node="pg1", state="passed")),
    )
    others = [f"--ignore={topic}" for topic in (*RELEASED_TOPICS, "client_configured") if topic != "status_warning"]
    assert topics(quorate, config, *others) == (2, ["postgres_logins", "status_warning"])
    assert topics(quorate, config, *others, "--ignore=postgres_logins") == (1, ["status_warning"])
    for ignored in ("status_warning", "physical_slots"):
        result = quorate("doctor", "--config", config, "--output", "json", *others, "--ignore=postgres_logins", f"--ignore={ignored}")
        notes = [(note["name"], note["state"]) for note in json.loads(result.out)["notes"]]
        assert (result.code, notes) == (0, [("of_a_newer_agent", "unknown"), ("os_user", "accepted")])


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.parametrize("has_acls", [False, True])
def test_consul_is_examined_without_a_write(quorate: Run, tmp_path: Path, has_acls: bool) -> None:
    acl = Acl() if has_acls else None
    with loopback_cluster(require_part("Consul"), 1, acl, raft_multiplier=2) as consul:
        file = tmp_path / "quorate.yaml"
        token = "" if acl is None else f", token: {acl.management_token}"
        file.write_text(f'coordination: {{consul: {{url: "{consul.urls[0]}"{token}}}}}\nnodes: {{a: {{api: "127.0.0.1:1"}}}}\n')
        found = {topic for topic in topics(quorate, file)[1] if topic.startswith("consul")}
        assert json.loads(consul.servers[0].request("/v1/kv/?keys")) == ["_ready"]
    assert found == {"consul_servers", "consul_timing", *(() if has_acls else ("consul_acls",))}
