"""The preconditions of an agent's restart, on real files, and an agent that restarts although they fail."""

import json
import signal
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import aiohttp
import pytest
import trustme

from agent.configuration.loader import digest_of, parse
from agent.decision.findings import Finding
from agent.preconditions import testing
from agent.preconditions.definition import Context, Precondition, RunningAgent
from agent.preconditions.definitions.agent_restart import configuration_loaded, configuration_valid, files_in_effect, state_directory
from agent.watchdog.state_directory import StateDirectory
from tests.features import require_mounts
from tests.lab.faults import disks
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.group import ClusterOptions, running_group
from tests.unit.agent.node_harness import ShiftedClock

TOKEN = "annas-very-long-token"
TOKENS = f"tokens: [{{name: anna, roles: [operator], token: {TOKEN}}}]\n"
CONFIG = """\
state_dir: {folder}/state
coordination: {{consul: {{url: "https://127.0.0.1:8501", token_file: {folder}/consul.token, ca: {folder}/ca.pem}}}}
api: {{tokens_file: {folder}/tokens.yaml, peer_key_file: {folder}/peer.key, tls: {{cert: {folder}/api.pem, key: {folder}/api.pem}}}}
nodes: {{pg1: {{api: "127.0.0.1:8481"}}}}
groups:
  main:
    engine: postgres
    members: {{pg1: {{}}}}
    postgres: {{data_dir: /srv/main, socket_dir: /run/postgresql, monitor: {{user: quorate, password_file: {folder}/monitor.password}}}}
"""


def write(file: Path, text: str, mode: int = 0o600) -> None:
    new = file.with_suffix(".new")
    new.write_text(text)
    new.chmod(mode)
    new.replace(file)


@pytest.fixture
def context(tmp_path: Path) -> Context:
    ca = trustme.CA()
    text = CONFIG.format(folder=tmp_path)
    write(tmp_path / "ca.pem", ca.cert_pem.bytes().decode())
    write(tmp_path / "api.pem", ca.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.bytes().decode())
    write(tmp_path / "tokens.yaml", TOKENS)
    write(tmp_path / "quorate.yaml", text)
    for name in ("consul.token", "peer.key", "monitor.password"):
        write(tmp_path / name, "k" * 32)
    (tmp_path / "state" / "pg1").mkdir(parents=True)
    parts = SimpleNamespace(configuration_digest=digest_of(text))
    agent = SimpleNamespace(parts=parts, configuration_path=tmp_path / "quorate.yaml", environment={})
    return Context(parse(text, "quorate.yaml", {}), "pg1", ShiftedClock(), agent=cast("RunningAgent", agent))


async def failures(precondition: Precondition, context: Context) -> list[tuple[str, str, str]]:
    tester = testing.Tester(precondition, context)
    await tester.run(counts_at_once=True)
    assert {result.state for result in tester.results} <= {"passed", "failed"}, tester.results
    return [(result.subject, result.severity, result.member) for result in tester.results if result.state == "failed"]


@pytest.mark.parametrize(
    ("name", "key", "severity"),
    [
        ("tokens.yaml", "api.tokens_file", "warning"),
        ("peer.key", "api.peer_key_file", "warning"),
        ("api.pem", "api.tls", "critical"),
        ("consul.token", "coordination.consul.token_file", "critical"),
        ("ca.pem", "coordination.consul", "critical"),
        ("monitor.password", "groups.main.postgres.monitor.password_file", "critical"),
    ],
)
async def test_unusable_file_is_named_until_it_is_repaired(context: Context, tmp_path: Path, name: str, key: str, severity: str) -> None:
    content = (tmp_path / name).read_text()
    assert await failures(files_in_effect, context) == []
    write(tmp_path / name, "")
    assert await failures(files_in_effect, context) == [(key, severity, "")]
    write(tmp_path / name, content)
    assert await failures(files_in_effect, context) == []


@pytest.mark.parametrize(
    ("before", "after"),
    [("nodes:", "node:"), ("pg1", "pg2"), ("monitor.password", "absent.password"), ("data_dir:", "os_user: postgrs, data_dir:")],
)
async def test_edit_with_which_the_agent_would_not_start_is_critical(context: Context, tmp_path: Path, before: str, after: str) -> None:
    file = tmp_path / "quorate.yaml"
    text = file.read_text()
    write(file, text.replace(before, after))
    assert await failures(configuration_valid, context) == [("", "critical", "")]
    write(file, text)
    assert await failures(configuration_valid, context) == []


async def test_valid_edit_is_a_warning_only_if_it_is_not_reloaded_for_long(context: Context, tmp_path: Path) -> None:
    file = tmp_path / "quorate.yaml"
    text = file.read_text()
    tester = testing.Tester(configuration_loaded, context)

    async def state_after(shift_s: float) -> tuple[str, str]:
        cast("ShiftedClock", context.clock).shift_s += shift_s
        await tester.run()
        return tester.results[0].state, tester.results[0].severity

    write(file, text + "defaults: {every: 9s}\n")
    assert await failures(configuration_valid, context) == []
    assert [await state_after(0), await state_after(60)] == [("unknown", "warning")] * 2
    assert await state_after(40) == ("failed", "warning")
    write(file, text + "# only a comment\n")
    assert await state_after(0) == ("passed", "warning")


@pytest.mark.smoke
async def test_nearly_full_state_disk_is_a_warning_and_a_full_one_makes_the_member_unfit(context: Context, tmp_path: Path) -> None:
    directory = tmp_path / "state" / "pg1"
    require_mounts()
    disks.mount_small(directory, 20 << 20, 0o700)
    try:
        assert await failures(state_directory, context) == []
        (directory / "log").write_bytes(bytes(10 << 20))
        assert await failures(state_directory, context) == [("", "warning", "")]
        disks.fill(directory)
        assert await failures(state_directory, context) == [("", "critical", "pg1")]
        StateDirectory(str(directory)).close()  # the watchdog starts all the same
        for file in directory.iterdir():
            file.unlink()
        assert await failures(state_directory, context) == []
    finally:
        disks.unmount(directory)


async def http_status(address: str, path: str, token: str = "", method: str = "GET") -> int:
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    try:
        async with aiohttp.ClientSession() as session, session.request(method, f"http://{address}{path}", headers=headers) as response:
            return response.status
    except aiohttp.ClientError:
        return 0


@pytest.mark.slow
@pytest.mark.extended
async def test_leader_restarts_with_unusable_secrets_and_keeps_its_api_closed_until_the_repair(postgres_bin: Path, tmp_path: Path) -> None:
    async with running_group(ClusterOptions(bin_dir=postgres_bin, lease={"ttl": "30s", "renew": "1s"})) as group:
        cluster = group.cluster
        api = cluster.api[group.leader]
        before = await group.status(group.others[0])
        write(tmp_path / "tokens.yaml", TOKENS, 0o644)
        secrets = {"tokens_file": str(tmp_path / "tokens.yaml"), "peer_key_file": str(tmp_path / "peer.key")}
        await cluster.supervisor.stop(f"agent {group.leader}", signal.SIGKILL)
        original = cluster.config_file.read_text()
        write(cluster.config_file, f"{original}api: {json.dumps(secrets)}\n")
        cluster.start_agent(group.leader)

        async def has_findings(*subjects: str) -> bool:
            status = await group.status(group.others[0])
            findings: tuple[Finding, ...] = () if status is None else status.findings
            own = [finding for finding in findings if (finding.node, finding.name) == (group.leader, "files_in_effect")]
            return sorted((finding.subject, finding.state) for finding in own) == [(subject, "failed") for subject in subjects]

        await eventually_async(lambda: has_findings("api.peer_key_file", "api.tokens_file"), 2 * WAIT_LIMIT_S, "another node names both")
        assert [await http_status(api, path) for path in ("/livez", "/primary", "/api/v1/status")] == [200, 200, 401]
        assert [await http_status(api, "/api/v1/intents", token, "POST") for token in ("", TOKEN)] == [401, 401]
        write(tmp_path / "tokens.yaml", TOKENS)
        write(tmp_path / "peer.key", "k" * 32)
        assert [await http_status(api, "/api/v1/status", token) for token in ("", TOKEN)] == [200, 200]
        await eventually_async(has_findings, WAIT_LIMIT_S, "the findings are gone")
        after = await group.status(group.leader)
        assert before is not None
        assert after is not None
        assert (after.leader, after.epoch) == (before.leader, before.epoch)
