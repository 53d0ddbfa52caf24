"""Opens what each release has stored with today's readers. The expected contents are the results of the steps in save.py."""

import base64
import json
import re
import tarfile
import urllib.request
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager, closing
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest
import yaml
from packaging.version import Version

from actions.postgres.instance import PostgresInstance
from actions.postgres.managed_files import ParameterFiles, parameters_text
from actions.postgres.stanza_owner import Claim
from actions.redis import files as redis_files
from actions.redis.snapshots import member_tag, parse_listing
from agent.cli.main import run
from agent.configuration.loader import parse
from agent.coordination import orders, remediation_runs
from agent.coordination.coordinator import Coordinator
from agent.coordination.health_report import NodeHealthReport, merge_reports
from agent.coordination.heartbeat import Heartbeat, decode_heartbeat, encode_heartbeat
from agent.coordination.history import HistoryEntry, read_history, recorded_outages
from agent.coordination.intents import StoredIntent
from agent.coordination.proxy_pauses import ProxyPause, ProxyPauses
from agent.coordination.reading import TOO_OLD, GroupReading, ObservedTimes, read_group
from agent.coordination.silences import StoredSilences, parse_silences
from agent.coordination.traffic import ProxyReport, SplitStore
from agent.coordination.values import VoteValue
from agent.decision.context import Context
from agent.decision.lease_record import LeaseRecord, Receipt, decode_record, encode_record
from agent.decision.memory import Memory
from agent.decision.operator.order import Order
from agent.decision.operator.order_checks import common_refusal
from agent.engines.rules import ENGINES
from agent.group.disk.journal import Journal, JournalLine
from agent.group.disk.state_directory import GroupState, StateDirectory, Writer
from agent.jobs.backups.redis_sharing import RepositoryObservation
from agent.jobs.backups.reports import LeaderReport, MemberReport
from agent.jobs.record import Job, Summary
from agent.jobs.store import JobStore
from agent.monitoring.availability.recorder import Subject
from agent.monitoring.availability.store import Store
from agent.node.wiring import open_coordinator
from agent.notifications.dedup import NotificationLog, SharedEvents, parse_logs
from agent.notifications.outbox import QueueFile
from agent.policies.traffic import SplitState, TrafficRecord
from agent.setup.compose.stack import read_adoption, write_adoption
from agent.toolkit.clock import SystemClock
from agent.toolkit.codec import dumps, loads
from agent.traffic.split import StateFile
from agent.watchdog.state_directory import StateDirectory as WatchdogDirectory
from tests.lab.servers.consul.consul import ConsulCluster, loopback_cluster
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S
from tests.scenarios.building import scene
from tests.servers.etcd import EtcdCluster, etcd_cluster
from tests.stored.save import RELEASES, ROOT, compose_environment

VERSIONS = sorted(path.name.removesuffix(".tar.xz") for path in RELEASES.iterdir())
"""0.0.0 is a version that was in use before the first release."""
CLOCK = SystemClock()
FOREVER_MS = 1 << 60


def since(first: str) -> pytest.MarkDecorator:
    """Run a test for each release from this one on."""
    return pytest.mark.parametrize("release", [version for version in VERSIONS if Version(version) >= Version(first)], indirect=True)


every_release = since("0")


@dataclass(frozen=True)
class Release:
    version: str
    path: Path

    def is_at_least(self, version: str) -> bool:
        return Version(self.version) >= Version(version)


@pytest.fixture
def release(request: pytest.FixtureRequest, tmp_path: Path) -> Release:
    with tarfile.open(RELEASES / f"{request.param}.tar.xz") as tar:
        tar.extractall(tmp_path, filter="data")
    return Release(request.param, tmp_path)


@asynccontextmanager
async def connected(kind: str, **keys: str) -> AsyncIterator[Coordinator]:
    coordinator = await open_coordinator(parse(yaml.safe_dump({"nodes": {"n": {}}, "coordination": {kind: keys}}), "", {}), CLOCK)
    try:
        yield coordinator
    finally:
        await coordinator.close()


@pytest.fixture
async def local(release: Release) -> AsyncIterator[Coordinator]:
    async with connected("local", path=str(release.path / "local/coordination.sqlite")) as coordinator:
        yield coordinator


def test_every_release_in_the_changelog_has_a_fixture() -> None:
    released = re.findall(r"^## (\d[\d.]+)", (ROOT / "CHANGELOG.md").read_text(), re.MULTILINE)
    assert released
    assert not {*released} - {*VERSIONS}, "run: python -m tests.stored.save VERSION"


# ------------------------------------------------------------------ nothing is dropped


def rewritten(kind: type, name: str, value: bytes) -> bytes:
    if kind is Heartbeat:  # so a heartbeat also keeps every field that the last release reads
        return encode_heartbeat(decode_heartbeat(name.rpartition("/")[2], value))
    return encode_record(decode_record(value)) if kind is LeaseRecord else dumps(loads(kind, value))


FORMATS: Mapping[str, type] = {
    r"\w+/lease": LeaseRecord,
    r"(main|cache)/members/\w+": Heartbeat,
    r"\w+/votes/\w+": VoteValue,
    r"\w+/receipts/\w+": Receipt,
    r"\w+/intents/\w+": StoredIntent,
    r"\w+/orders/\w+": Order,
    r"_history/\w+/[\d.-]+": HistoryEntry,
    r"_checks/\w+": NodeHealthReport,
    r"_remediation/pause": remediation_runs.StoredPause,
    r"_remediation/[\w-]+/\w+": remediation_runs.StoredRun,
    r"_notify/\w+": NotificationLog,
    r"_notify/\w+/\w+": SharedEvents,
    r"_jobs/reports/.+": Job,
    r"_jobs/summaries/.+": Summary,
    r"_backups/\w+/leader": LeaderReport,
    r"_backups/\w+/members/\w+": MemberReport,
    r"_backups/\w+/repositories/.+": RepositoryObservation,
    r"_traffic/\w+/wanted": TrafficRecord,
    r"_traffic/\w+/proxies/\w+": ProxyReport,
    r"_silences": StoredSilences,
    r"_pauses/.+": ProxyPause,
    r".+/groups/\w+\.json": GroupState,
    r".+/notices/\w+\.json": QueueFile,
    r".+/traffic/\w+\.json": SplitState,
    r".+/journal\.jsonl": JournalLine,
}
"""The type of each key and file."""
PREFIXES = ("_history/", "_checks/", "_remediation/", "_notify/", "_jobs/", "_backups/", "_traffic/", "_silences", "_pauses/")
WITHOUT_TYPE = r"_identity|_remediation/turn|\w+/owner|_history/.+-(before|served)"
"""Plain names, and the parts of history entries."""


def lost(stored: Any, kept: Any, path: str) -> Iterator[str]:
    """Yield the path of each stored value that is missing or different. An empty one may be omitted."""
    if isinstance(stored, dict) and isinstance(kept, dict):
        for key, value in stored.items():
            if value or (key in kept and value != ""):
                yield from lost(value, kept.get(key), f"{path}.{key}")
    elif isinstance(stored, list) and isinstance(kept, list) and len(stored) == len(kept):
        for number, pair in enumerate(zip(stored, kept, strict=True)):
            yield from lost(*pair, f"{path}[{number}]")
    elif stored != kept:
        yield f"{path}: {stored!r} became {kept!r}"


def assert_whole(name: str, value: bytes) -> None:
    (kind,) = (kind for pattern, kind in FORMATS.items() if re.fullmatch(pattern, name))
    assert not [*lost(json.loads(value), json.loads(rewritten(kind, name, value)), name)]


async def read_whole_group(coordinator: Coordinator, group: str) -> GroupReading:
    """Assert that no value in the coordinator loses anything when it is read, and return the group's keys."""
    for prefix in (f"{group}/", *PREFIXES):
        for key, entry in (await coordinator.read(prefix, WAIT_LIMIT_S)).entries.items():
            if not re.fullmatch(WITHOUT_TYPE, key):
                assert_whole(key, entry.value)
    return read_group(group, await coordinator.read(f"{group}/", WAIT_LIMIT_S), ObservedTimes(), CLOCK.now())[0]


def load_state(directory: Path, group: str) -> GroupState:
    with closing(StateDirectory.open(directory, Writer("another boot", "0" * 32, "today"))) as states:
        state = states.load(group)
        assert (state.lost, states.problems) == (False, ())
        return state


@every_release
def test_files_of_the_state_directories_lose_nothing(release: Release) -> None:
    files = [file for file in release.path.glob("*/state/**/*") if any(re.fullmatch(pattern, str(file)) for pattern in FORMATS)]
    assert len(files) >= 12
    for file in files:
        for line in file.read_bytes().splitlines():
            assert_whole(str(file), line)


# ------------------------------------------------------------------ a Postgres group on the local coordinator


@every_release
async def test_lease_heartbeats_and_votes(release: Release, local: Coordinator) -> None:
    reading = await read_whole_group(local, "main")
    record = reading.lease.record
    assert record is not None
    leaders = ["pg1", "pg2", "pg1", *(["pg2"] if release.is_at_least("0.2.0") else [])]
    assert (record.holder, record.epoch, record.paused, record.voters) == (leaders[-1], len(leaders), True, ("pg1", "pg2", "pg3"))
    assert (record.terms.ttl_s, record.sync_set) == (15, (leaders[-2],))
    assert {promotion.epoch: promotion.node for promotion in record.promotions} == dict(enumerate(leaders, 1))
    assert record.last_timeline >= reading.members[record.holder].position.timeline > len(leaders)
    assert [(override.node, override.is_recovery) for override in record.overrides] == [(node, True) for node in leaders[3:]]
    states = {name: (member.state.value, member.upstream) for name, member in reading.members.items()}
    assert states == dict.fromkeys(record.voters, ("standby", record.holder)) | {record.holder: ("primary", None)}
    assert {member.system_identifier for member in reading.members.values()} == {record.system_identifier}
    assert (reading.votes["pg3"].epoch >= 2, reading.votes["pg3"].down) == (True, True)
    if release.is_at_least("0.5.0"):
        findings = [finding for member in reading.members.values() for finding in member.preconditions.findings]
        assert ("same_settings", "failed") in {(finding.name, finding.state) for finding in findings}, "their archive_command differs"
    assert (reading.intents, reading.orders) == ((), ()), "all have finished"


@every_release
async def test_agent_before_0_6_0_is_refused_only_while_it_runs(release: Release, local: Coordinator) -> None:
    snapshot = await local.read("main/", WAIT_LIMIT_S)
    today = scene({})

    def refusal(times: ObservedTimes) -> str:
        members = {**today.view.members, "pg3": read_group("main", snapshot, times, today.now)[0].members["pg3"]}
        found = common_refusal(Context(replace(today.view, members=members), Memory(), ENGINES["postgres"], today.now), "pg2")
        return "" if found is None else found.cause

    assert refusal(ObservedTimes()) == "", "it has stopped, and left its heartbeat"
    assert refusal(ObservedTimes(last_read_at=today.now)) == ("" if release.is_at_least("0.6.0") else f"pg3: {TOO_OLD}")


@every_release
async def test_state_directories(release: Release, local: Coordinator) -> None:
    epochs = {"pg1": [1, 3], "pg2": [2, 4] if release.is_at_least("0.2.0") else [2], "pg3": []}
    for node, promoted_in in epochs.items():
        directory = release.path / "local/state" / node
        state = load_state(directory, "main")
        assert (state.highest.epoch, state.coordinator) == (max(3, *epochs["pg2"]), await local.identity())
        assert sorted({promotion.epoch for promotion in state.own_promotions if promotion.timeline > promotion.epoch}) == promoted_in
        with closing(WatchdogDirectory(str(directory))) as watchdog:
            targets, problems = watchdog.read_groups()
        assert (targets["main"].data_dir.endswith(f"/{node}/data"), targets["main"].kind, problems) == (True, "postgres", [])
        written = (directory / "journal.jsonl").read_bytes()
        journal = Journal.open(directory, "today", CLOCK)
        await journal.close()
        assert (journal.unfinished(), (directory / "journal.jsonl").read_bytes()) == ((), written)


@every_release
async def test_history(release: Release, local: Coordinator) -> None:
    entries = await read_history(local, "main")
    changes = [entry for entry in entries if entry.leader != entry.previous_leader]
    expected = [("formed", "pg1"), ("switchover", "pg2"), ("expired", "pg1"), *([("recovered", "pg2")] * release.is_at_least("0.2.0"))]
    assert [(entry.reason, entry.leader) for entry in changes] == expected
    assert any(outage.ended_wall_s - outage.started_wall_s > 10 for outage in recorded_outages(entries)), "the lease had to expire"
    if release.is_at_least("0.2.0"):
        assert "patching" in changes[1].sentence
        assert "stopped" in [step.name for step in changes[1].steps], "a step of the previous leader"


@since("0.1.0")
async def test_check_reports_remediations_and_notifications(release: Release, local: Coordinator) -> None:
    report = merge_reports(None, await local.read("_checks/", WAIT_LIMIT_S), CLOCK.now())["pg1"].report
    assert (report.checks["page"].status, "404" in report.checks["page"].sentence) == ("unhealthy", True)
    snapshot = await local.read("_remediation/", WAIT_LIMIT_S)
    stored = remediation_runs.parse_runs(snapshot)["shop-hangs", "pg1"].run
    pause = remediation_runs.parse_pause(snapshot)
    assert (stored.alert, stored.is_asking, stored.end, pause and pause.why) == ("ShopDown", True, None, "storage")
    log = parse_logs(await local.read("_notify/", WAIT_LIMIT_S))["ops"]
    assert log.sent_log.known["gate.changed/shop"].times == 1
    queues = (loads(QueueFile, file.read_bytes()) for file in release.path.glob("local/state/*/notices/ops.json"))
    notices = {(notice.event, notice.subject) for queue in queues for queued in queue.waiting for notice in queued.message.notices}
    assert ("gate.changed", "shop") in notices
    if release.version in ("0.5.0", "0.6.0"):  # the key is written only if no other notice happens to be due
        assert any(mark.startswith("leader.changed/main/") and " replaced " in notice.sentence for mark, notice in log.shared)


@since("0.2.0")
async def test_orders_jobs_backups_and_weights(release: Release, local: Coordinator) -> None:
    (entry,) = (await local.read("main/orders/", WAIT_LIMIT_S)).entries.values()
    order = await orders.read(local, "main", json.loads(entry.value)["identity"])
    assert order is not None
    assert (order.request.command_line("main"), order.why, order.outcome) == ("quorate recover main --to pg2", "disk", "done")
    jobs = JobStore(local)
    job = await jobs.find((await jobs.summary("main", "backup")).summary.success_identity)
    assert job is not None
    assert (job.outcome, job.why, job.who.startswith("anna")) == ("succeeded", "first", True)
    status = loads(LeaderReport, (await local.read("_backups/", WAIT_LIMIT_S)).entries["_backups/main/leader"].value).status
    (backup,) = status.repositories[0].backups
    assert f"{backup.label}=" in (release.path / "local/repository/backup/main/backup.info").read_text()
    assert backup.label in " ".join(job.report)
    keys = await SplitStore(local, "shop").read()
    with closing(StateFile(release.path / "local/state/pg1", "shop")) as file:
        saved = await file.load()
    assert saved.record is not None
    assert (saved.record, saved.record.why) == (keys.shared.record, "canary")
    assert saved.weights == saved.record.weights == keys.reports["pg1"].actual == {"blue": 70, "green": 30}


@since("0.2.0")
def test_history_of_checks(release: Release) -> None:
    store = Store(release.path / "local/state/pg1", {"page": 1.0, "site": 1.0}, FOREVER_MS)
    subjects = [Subject("check", "page"), Subject("check", "site"), Subject("group", "main")]
    page, site, group = (timeline for _, timeline in store.read(subjects, 0, FOREVER_MS))
    assert (sum(page.healthy_ms) > 0, sum(page.unhealthy_ms) > 12_000) == (True, True)
    assert (sum(site.healthy_ms) > 12_000, sum(site.unhealthy_ms) < sum(page.unhealthy_ms) / 10) == (True, True)
    assert sum(runs for runs, _ in store.latencies("site").values()) > 12
    if release.is_at_least("0.4.0"):
        assert "unexpected_status" in page.causes
        assert ({"pg1", "pg2"} <= {*group.notes}, sum(group.unhealthy_ms) > 10_000) == (True, True)


@since("0.3.0")
async def test_silences_pauses_stanza_owner_and_managed_settings(release: Release, local: Coordinator) -> None:
    (silence,), _ = parse_silences(await local.read("_silences", WAIT_LIMIT_S))
    assert (silence.checks, silence.why) == (("site",), "move")
    assert await ProxyPauses(local, "main", "pg2").read("127.0.0.1:6432") == {"shop"}
    (file,) = release.path.glob("local/repository/archive/main/*/quorate.owner")
    claim = loads(Claim, file.read_bytes())
    assert (claim.group, [member.partition(":")[0] for member in claim.members]) == ("main", [f"pg{n}@127.0.0.1" for n in (1, 2, 3)])
    server = release.path / "local/pg1"
    paths = {"data_dir": server / "data", "log_file": server / "data.quorate.log", "config_file": server / "postgresql.conf"}
    files = ParameterFiles(PostgresInstance(node="pg1", socket_dir=server, port=5432, **paths))
    assert (files.is_in_place(parameters_text({"work_mem": "16MB"})), files.fallback()) == (True, None)
    contents = files.contents(str(server / "pg_hba.conf"))
    assert "host all plain 198.51.100.0/24 md5" in contents.rules
    if release.is_at_least("0.4.0"):
        working = files.working()
        assert working is not None
        assert (working.parameters, working.rules) == (contents.parameters, contents.rules)


# ------------------------------------------------------------------ a Redis group on Consul and etcd


@pytest.fixture(scope="module")
def consul() -> Iterator[ConsulCluster]:
    with loopback_cluster(require_part("Consul"), servers=1) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def etcd() -> Iterator[EtcdCluster]:
    with etcd_cluster(servers=1) as cluster:
        yield cluster


async def assert_redis_group(coordinator: Coordinator, directory: Path) -> GroupReading:
    reading = await read_whole_group(coordinator, "cache")
    record = reading.lease.record
    assert record is not None
    assert (record.paused, record.sync_set, record.overrides, sorted(reading.members)) == (True, None, (), ["r1", "r2", "r3"])
    assert reading.members[record.holder].state.value == "primary"
    assert [entry.reason for entry in await read_history(coordinator, "cache") if entry.leader != entry.previous_leader][:2] == [
        "formed",
        "switchover",
    ]
    state = load_state(directory / "state" / record.holder, "cache")
    assert (state.highest.epoch, state.coordinator) == (record.epoch, await coordinator.identity())
    assert redis_files.read_history(directory / record.holder)[-1].timeline == record.last_timeline >= 2
    return reading


@pytest.mark.slow
@every_release
async def test_keys_in_consul(release: Release, consul: ConsulCluster) -> None:
    server = consul.servers[0]
    server.request("/v1/kv/quorate/?recurse", "DELETE")
    for item in json.loads((release.path / "consul/keys.json").read_bytes()):
        server.request(f"/v1/kv/{item['Key']}?flags={item['Flags']}", "PUT", base64.b64decode(item["Value"] or "").decode())
    async with connected("consul", url=consul.urls[0]) as coordinator:
        reading = await assert_redis_group(coordinator, release.path / "consul")
        if release.is_at_least("0.6.0"):
            suspension = [entry for entry in await read_history(coordinator, "cache") if entry.reason == "back"][-1]
            assert (suspension.epoch, suspension.leader, suspension.duration_s > 1) == (2, reading.lease.record.holder, True)
            assert "the lease of epoch 2 ran out" in reading.members[suspension.leader].lease_expiry


@pytest.mark.slow
@since("0.4.0")
async def test_keys_in_etcd(release: Release, etcd: EtcdCluster) -> None:
    etcd.etcdctl("del", "--prefix", "quorate/")
    for pair in json.loads((release.path / "etcd/keys.json").read_bytes())["kvs"]:
        urllib.request.urlopen(f"{etcd.urls[0]}/v3/kv/put", json.dumps(pair).encode(), WAIT_LIMIT_S).close()  # noqa: S310, ASYNC210
    async with connected("etcd", url=etcd.urls[0]) as coordinator:
        await assert_redis_group(coordinator, release.path / "etcd")


@since("0.2.0")
def test_snapshots_of_redis(release: Release) -> None:
    (entry,) = parse_listing((release.path / "consul/snapshots.json").read_text())
    assert (entry.snapshot.keys, entry.is_restore, entry.is_of_successor) == (2, False, False)
    assert (len(entry.members), len(entry.servers)) == (3 * release.is_at_least("0.3.0"), 3 * release.is_at_least("0.4.0"))
    for address, port in entry.servers:
        assert any(member_tag(name, address, port) in entry.members for name in ("r1", "r2", "r3"))


# ------------------------------------------------------------------ a Compose stack


def data_volumes(override: Path) -> dict[tuple[str, str], str]:
    """Return where the members and the coordinator's servers keep their data. A sidecar counts as its member."""
    services = yaml.load(override.read_text(), yaml.BaseLoader)["services"]  # noqa: S506 - it makes only strings
    services.pop("db-prepare", None)  # it only prepared the members' volumes
    mounts = ((name, *str(volume).split(":")[:2]) for name, service in services.items() for volume in service.get("volumes", ()))
    volumes = {
        (name.removesuffix("-quorate"), source): target for name, source, target in mounts if re.search(r"-(data|state|consul\d)$", source)
    }
    return volumes | {(name, "PGDATA"): services[name]["environment"]["PGDATA"] for name in ("db-1", "db-2")}


@since("0.3.0")
def test_description_of_a_compose_group(release: Release) -> None:
    adoption = read_adoption(release.path / "compose/quorate/quorate.yaml")
    assert adoption is not None
    assert (adoption.uid, adoption.coordinator, adoption.address("db-2"), adoption.has_tls) == (999, "consul", "192.0.2.12", False)
    assert adoption.has_sidecars is not release.is_at_least("0.6.0")
    stored = data_volumes(release.path / "compose/compose.override.yaml")
    assert {source for _, source in stored} - {"quorate-state"} == {*adoption.state_volumes, "PGDATA"}
    assert stored["db-1", "PGDATA"] == adoption.data_dir == "/pg/main"


@pytest.mark.slow
@pytest.mark.extended
@since("0.3.0")
def test_init_keeps_the_volumes_of_a_compose_group(release: Release, monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in compose_environment(release.path).items():
        monkeypatch.setenv(name, value)
    monkeypatch.chdir(release.path / "compose")
    override = Path("compose.override.yaml")
    stored = data_volumes(override)
    override.unlink()
    file = Path("quorate/quorate.yaml")
    write_adoption(file, replace(read_adoption(file), has_sidecars=False))  # as a conversion does, once it has inspected the servers
    assert run(["init", "--from", "compose.yaml"]) == 0
    assert data_volumes(override).items() >= stored.items()
    assert yaml.safe_load(file.read_text())["groups"]["db"]["postgres"]["bin_dir"] == "/opt/quorate/member"
