"""Tests of the cloudspace check with a real Kubernetes API server and scheduler: cluster state and authentication methods."""

from __future__ import annotations

import base64
import json
import re
import sys
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from checks.base import Level, Result, RunLog, Status
from checks.cloudspace.check import CloudspaceCheck, CloudspaceOptions
from checks.cloudspace.facts import CloudspaceFacts
from tests.polling import eventually, eventually_async
from tests.servers.http_answers import answering_http
from tests.servers.kubernetes import ADMIN, POOL, READER, STRANGER, KubernetesServer
from tests.servers.misbehaving import refused

pytestmark = pytest.mark.slow
TIMEOUT_S = 10.0
POOLED = {"type": "kubernetes", "pool_label": POOL, "pools": {"runners": {"min": 3, "max": 5}}}


def make(kubernetes: KubernetesServer, level: Level = Level.READINESS, **options: object) -> CloudspaceCheck:
    way = {"url": kubernetes.url, "ca": str(kubernetes.ca_file), "token": READER}
    given = {"cloudspace": "alpha-east", "provider": POOLED, **({} if "kubeconfig" in options else way), **options}
    return CloudspaceCheck(level, CloudspaceOptions.model_validate(given))


async def probe(check: CloudspaceCheck) -> Result:
    result = await check.probe(TIMEOUT_S, RunLog())
    assert "hunter2" not in repr(result)
    return result


def said(result: Result) -> tuple[Status, str]:
    return result.status, result.sentence


def facts_of(result: Result) -> CloudspaceFacts:
    assert isinstance(result.facts, CloudspaceFacts)
    return result.facts


def add_nodes(kubernetes: KubernetesServer, count: int) -> None:
    for number in range(count):
        kubernetes.add_node(f"node-{number}", "runners")


async def test_all_is_well(kubernetes: KubernetesServer) -> None:
    add_nodes(kubernetes, 3)
    kubernetes.add_node("control", taints=[{"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"}])
    result = await probe(make(kubernetes))
    assert said(result) == (Status.HEALTHY, "alpha-east is ready: 3 of 3 nodes")
    facts = facts_of(result)
    assert facts.parts == {"runners": Status.HEALTHY}
    assert [(pool.min, pool.max, pool.wanted) for pool in facts.pools] == [(3, 5, 3)]
    assert 0 < (facts.api_latency_s or 0) < TIMEOUT_S


async def test_a_scheduler_that_is_stuck(kubernetes: KubernetesServer) -> None:
    """All nodes are Ready, but new pods are never scheduled."""
    add_nodes(kubernetes, 3)
    check = make(kubernetes, pods_wait=1.0)
    kubernetes.scheduler.freeze()
    try:
        kubernetes.add_pod("canary")
        assert (await probe(check)).status is Status.HEALTHY, "a pod may wait a moment"
        result = await eventually_async(lambda: _when(check, Status.UNHEALTHY))
        assert result.sentence.startswith("alpha-east has ready nodes but cannot start new pods: pod default/canary has waited ")
        assert result.sentence.endswith(" s without being scheduled")
        assert facts_of(result).parts == {"runners": Status.HEALTHY}
    finally:
        kubernetes.scheduler.thaw()
    eventually(lambda: kubernetes.node_of("canary"), what="the pod is scheduled")
    assert (await probe(check)).status is Status.HEALTHY


async def _when(check: CloudspaceCheck, status: Status) -> Result | None:
    result = await probe(check)
    return result if result.status is status else None


async def test_pods_without_a_place_are_no_stuck_scheduler(kubernetes: KubernetesServer) -> None:
    add_nodes(kubernetes, 3)
    kubernetes.add_pod("picky", nodeSelector={"disk": "none-has-it"})
    kubernetes.add_pod("gated", schedulingGates=[{"name": "example.test/later"}])
    deep = make(kubernetes, Level.DEEP, pods_wait=0.5)
    ready = make(kubernetes, pods_wait=0.5)
    result = await eventually_async(lambda: _when(deep, Status.DEGRADED))
    assert result.sentence.startswith("alpha-east has unschedulable pods: pod default/picky has waited ")
    assert "0/3 nodes are available" in result.sentence
    assert (await probe(ready)).status is Status.HEALTHY


async def test_a_pod_of_another_scheduler_is_not_a_failure_of_the_cluster(kubernetes: KubernetesServer) -> None:
    add_nodes(kubernetes, 3)
    kubernetes.add_pod("batch", schedulerName="not-installed")
    result = await eventually_async(lambda: _when(make(kubernetes, Level.DEEP, pods_wait=0.5), Status.DEGRADED))
    assert re.fullmatch(r"alpha-east has .*: pod default/batch has waited \d+ s \(schedulerName: not-installed\)", result.sentence)
    assert (await probe(make(kubernetes, pods_wait=0.5))).status is Status.HEALTHY


async def test_cordoned_nodes_start_nothing_either(kubernetes: KubernetesServer) -> None:
    for number in range(3):
        kubernetes.add_node(f"node-{number}", "runners", unschedulable=True)
    words = "alpha-east has ready nodes but cannot start new pods: all its ready nodes are cordoned"
    assert said(await probe(make(kubernetes))) == (Status.UNHEALTHY, words)


async def test_a_node_that_stopped_reporting(kubernetes: KubernetesServer) -> None:
    add_nodes(kubernetes, 2)
    kubernetes.add_node("node-2", "runners", ready="Unknown", since=datetime.now(UTC) - timedelta(minutes=11))
    result = await probe(make(kubernetes))
    assert said(result) == (Status.DEGRADED, "alpha-east has 2 of 3 nodes ready; node-2 stopped reporting 11 min ago")
    assert facts_of(result).parts == {"runners": Status.DEGRADED}


async def test_scaling_up_and_down_is_no_loss(kubernetes: KubernetesServer) -> None:
    """A new node is not ready for about a minute, and a node that is scaled down stops before it is deleted."""
    add_nodes(kubernetes, 3)
    kubernetes.add_node("new", "runners", ready="False")
    kubernetes.add_node("old", "runners", ready="Unknown", taints=[{"key": "ToBeDeletedByClusterAutoscaler", "effect": "NoSchedule"}])
    assert said(await probe(make(kubernetes))) == (Status.HEALTHY, "alpha-east is ready: 3 of 3 nodes")
    impatient = make(kubernetes, building_takes=0.001, provider=None)  # with a minimum of three, the pool would pass
    result = await eventually_async(lambda: _when(impatient, Status.DEGRADED))
    assert result.sentence == "alpha-east has 3 of 4 nodes ready; new has not become ready"


async def test_a_node_that_reports_that_it_is_not_ready(kubernetes: KubernetesServer) -> None:
    add_nodes(kubernetes, 2)
    kubernetes.add_node("node-2", "runners", ready="False", since=datetime.now(UTC) - timedelta(minutes=11))
    assert said(await probe(make(kubernetes))) == (
        Status.DEGRADED,
        "alpha-east has 2 of 3 nodes ready; node-2 has not been ready for 11 min",
    )


async def test_a_node_that_is_gone_and_all_that_are(kubernetes: KubernetesServer) -> None:
    add_nodes(kubernetes, 3)
    check = make(kubernetes)
    assert (await probe(check)).status is Status.HEALTHY
    kubernetes.remove_node("node-0")
    assert said(await probe(check)) == (Status.DEGRADED, "alpha-east has 2 of 3 nodes ready")
    kubernetes.clear()
    result = await probe(check)
    assert said(result) == (Status.UNHEALTHY, "alpha-east has no nodes: none of the 3 nodes has joined the cluster")
    assert facts_of(result).parts == {"runners": Status.UNHEALTHY}


@pytest.mark.parametrize("taint", ["aws-node-termination-handler/spot-itn", "remediator.kubernetes.azure.com/unschedulable"])
async def test_a_server_that_is_about_to_be_taken_away(kubernetes: KubernetesServer, taint: str) -> None:
    add_nodes(kubernetes, 2)
    kubernetes.add_node("node-2", "runners", taints=[{"key": taint, "effect": "NoSchedule"}])
    words = "alpha-east will lose node node-2 soon (the provider is reclaiming the server)"
    assert said(await probe(make(kubernetes))) == (Status.DEGRADED, words)


async def test_a_command_speaks_for_a_provider(kubernetes: KubernetesServer) -> None:
    """If the command hangs, the state that the cluster itself reports is still available."""
    add_nodes(kubernetes, 2)
    (kubernetes.directory / "said.json").write_text(
        '{"phase": "Rebalancing", "pools": [{"name": "runners", "wanted": 3}]}', encoding="utf-8"
    )
    speaks = {"type": "exec", "pool_label": POOL, "command": ["cat", str(kubernetes.directory / "said.json")]}
    result = await probe(make(kubernetes, provider=speaks))
    assert said(result) == (Status.UNKNOWN, 'alpha-east reports the unrecognised state "Rebalancing"; alpha-east has 2 of 3 nodes ready')
    assert facts_of(result).parts == {"runners": Status.DEGRADED}
    hangs = await make(kubernetes, provider={**speaks, "command": ["sleep", "60"]}).probe(1.0, RunLog())
    words = "cannot query the provider: the provider's command sleep did not respond within 1 s"
    assert (hangs.status, hangs.sentence.startswith(words)) == (Status.UNKNOWN, True)
    assert facts_of(hangs).parts == {"runners": Status.HEALTHY}


async def test_more_nodes_than_one_page_holds(kubernetes: KubernetesServer, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("checks.cloudspace.api.PAGE_SIZE", 2)
    add_nodes(kubernetes, 5)
    assert said(await probe(make(kubernetes))) == (Status.HEALTHY, "alpha-east is ready: 5 of 5 nodes")
    monkeypatch.setattr("checks.cloudspace.cluster.MAX_NODES", 4)
    assert said(await probe(make(kubernetes))) == (Status.UNKNOWN, "cluster alpha-east has more than 4 nodes, which is the check's limit")


async def test_pods_are_listed_from_the_api_servers_cache(kubernetes: KubernetesServer) -> None:
    """To answer from etcd, the server reads every pod of the cluster, whatever the field selector."""
    kubernetes.add_pod("running", nodeName="node-0")
    eventually(lambda: kubernetes.ask("GET", "/api/v1/pods?resourceVersion=0")["items"])
    before = kubernetes.pods_read_from_etcd()
    await probe(make(kubernetes))
    assert kubernetes.pods_read_from_etcd() == before
    kubernetes.ask("GET", "/api/v1/pods?fieldSelector=spec.nodeName%3D&limit=50")
    assert kubernetes.pods_read_from_etcd() == before + 1


# ------------------------------------------------------------ service URL


async def test_what_a_silent_cluster_api_means_the_service_says(kubernetes: KubernetesServer) -> None:
    add_nodes(kubernetes, 3)
    async with answering_http(200) as well, answering_http(503) as broken:
        with refused() as port:
            nowhere = f"https://127.0.0.1:{port}"
            silent = await probe(make(kubernetes, url=nowhere, service_url=well))
            down = await probe(make(kubernetes, url=nowhere, service_url=broken))
        alone = await probe(make(kubernetes, service_url=broken))
    words = "alpha-east's cluster API is not responding, but the service is still available"
    assert said(silent) == (Status.DEGRADED, words)
    assert facts_of(silent).parts == {"runners": Status.UNKNOWN}
    assert said(down) == (Status.UNHEALTHY, "alpha-east is down: neither its cluster API nor the service responds")
    assert alone.status is Status.UNHEALTHY
    assert alone.sentence.startswith("alpha-east's cluster API responds, but its service check failed: ")


async def test_big_pods_fit_into_an_answer(kubernetes: KubernetesServer) -> None:
    """The server's cache ignores `limit`, and these pods together exceed the size limit of a response."""
    add_nodes(kubernetes, 3)
    for number in range(100):
        kubernetes.add_pod(f"big-{number}", schedulerName="nobody", hostname="a", nodeSelector={f"key-{n}": "x" * 60 for n in range(900)})

    async def all_are_counted() -> bool:
        result = await probe(make(kubernetes, pods_wait=0.001))
        assert said(result) == (Status.HEALTHY, "alpha-east is ready: 3 of 3 nodes")
        cluster = facts_of(result).cluster
        return cluster is not None and cluster.other_schedulers.count == 100

    await eventually_async(all_are_counted)


async def test_a_cluster_api_that_hangs_takes_nothing_from_the_service(kubernetes: KubernetesServer) -> None:
    async with answering_http(200) as well:
        check = make(kubernetes, service_url=well)
        kubernetes.api.freeze()
        try:
            result = await check.probe(1.0, RunLog())
        finally:
            kubernetes.api.thaw()
    assert result.status is Status.DEGRADED
    assert "still available" in result.sentence


# ------------------------------------------------------------ authentication


def expired_token() -> str:
    """Return an expired JWT like those that providers issue. The cluster rejects it, and it contains its expiry time."""
    parts = ({"alg": "RS256"}, {"iss": "https://login.example.test/", "exp": int(time.time()) - 3600})
    return ".".join([*(base64.urlsafe_b64encode(json.dumps(part).encode()).decode().rstrip("=") for part in parts), "hunter2"])


async def test_an_expired_credential_is_no_dead_cluster(kubernetes: KubernetesServer) -> None:
    result = await probe(make(kubernetes, kubeconfig=kubernetes.kubeconfig("old.yaml", {"token": expired_token()})))
    words = "the credentials for cluster alpha-east have expired; renew the kubeconfig"
    assert said(result) == (Status.UNKNOWN, words)
    assert facts_of(result).api_answers


async def test_nobody_says_who_asks(kubernetes: KubernetesServer) -> None:
    result = await probe(make(kubernetes, token=None))
    words = "no credentials for cluster alpha-east: `token` has no token and no certificate"
    assert said(result) == (Status.UNKNOWN, words)


async def test_a_misspelt_pool_is_no_loss_of_nodes(kubernetes: KubernetesServer) -> None:
    add_nodes(kubernetes, 3)
    provider = {**POOLED, "pools": {"runnres": {"min": 3}}}
    words = (
        "no node of alpha-east belongs to the pool runnres; its nodes belong to runners. Check the pool name and that "
        "this is the right cluster"
    )
    assert said(await probe(make(kubernetes, provider=provider))) == (Status.DEGRADED, words)


async def test_its_nodes_say_where_it_is(kubernetes: KubernetesServer) -> None:
    kubernetes.add_node("node-0", "us-east-1", label="topology.kubernetes.io/region")
    assert facts_of(await probe(make(kubernetes, provider=None))).region == "us-east-1"
    assert facts_of(await probe(make(kubernetes, provider=None, region="dfw"))).region == "dfw"


async def test_who_may_not_look(kubernetes: KubernetesServer) -> None:
    wrong = await probe(make(kubernetes, token="hunter2"))
    stranger = await probe(make(kubernetes, token=STRANGER))
    words = "cluster alpha-east rejected the credentials as invalid or revoked; renew `token`"
    assert said(wrong) == (Status.UNKNOWN, words)
    words = "the credentials for cluster alpha-east are not permitted to list nodes; bind them to a role with that permission"
    assert said(stranger) == (Status.UNKNOWN, words)


def certificate(kubernetes: KubernetesServer, ends: datetime) -> tuple[bytes, bytes]:
    """Return a client certificate for the user `reader`, and its private key."""
    made = kubernetes.authority.issue_cert("reader@example.test", common_name="reader", not_after=ends)
    return made.cert_chain_pems[0].bytes(), made.private_key_pem.bytes()


def inline(data: bytes) -> str:
    return base64.b64encode(data).decode()


@pytest.mark.parametrize(
    "way", ["certificate inline", "certificate in files", "token", "token in a file", "command", "command's certificate"]
)
async def test_every_way_in(kubernetes: KubernetesServer, way: str) -> None:
    add_nodes(kubernetes, 3)
    shown, key = certificate(kubernetes, datetime.now(UTC) + timedelta(days=9))
    (kubernetes.directory / "me.pem").write_bytes(shown)
    (kubernetes.directory / "me.key").write_bytes(key)
    (kubernetes.directory / "me.token").write_text(f"{READER}\n", encoding="utf-8")
    users: dict[str, dict[str, object]] = {
        "certificate inline": {"client-certificate-data": inline(shown), "client-key-data": inline(key)},
        "certificate in files": {"client-certificate": "me.pem", "client-key": "me.key"},
        "token": {"token": READER},
        "token in a file": {"tokenFile": "me.token"},
        "command": command(kubernetes, {"token": READER}),
        "command's certificate": command(kubernetes, {"clientCertificateData": shown.decode(), "clientKeyData": key.decode()}),
    }
    path = kubernetes.kubeconfig("way.yaml", users[way])
    result = await probe(make(kubernetes, Level.DEEP, kubeconfig=path))
    assert said(result) == (Status.HEALTHY, "alpha-east is ready: 3 of 3 nodes")
    assert (facts_of(result).access_ends_wall_s is not None) == way.startswith("certificate")


def command(kubernetes: KubernetesServer, status: dict[str, str]) -> dict[str, object]:
    """Return a kubeconfig user whose exec plugin prints the credentials and records each run."""
    said = json.dumps({"kind": "ExecCredential", "apiVersion": "client.authentication.k8s.io/v1", "status": status})
    (kubernetes.directory / "said.json").write_text(said, encoding="utf-8")
    script = kubernetes.directory / "login.py"
    lines = ["import os, pathlib", "here = pathlib.Path(__file__).parent", "assert 'ExecCredential' in os.environ['KUBERNETES_EXEC_INFO']"]
    lines += ["with (here / 'runs').open('a') as runs: runs.write('x')", "print((here / 'said.json').read_text())"]
    script.write_text("\n".join(lines), encoding="utf-8")
    (kubernetes.directory / "runs").write_text("", encoding="utf-8")
    return {"exec": {"apiVersion": "client.authentication.k8s.io/v1", "command": sys.executable, "args": [str(script)]}}


async def test_a_command_is_run_again_only_when_its_credentials_are_refused(kubernetes: KubernetesServer) -> None:
    add_nodes(kubernetes, 3)
    check = make(kubernetes, kubeconfig=kubernetes.kubeconfig("command.yaml", command(kubernetes, {"token": READER})))
    assert [(await probe(check)).status for _ in range(3)] == [Status.HEALTHY] * 3
    runs = kubernetes.directory / "runs"
    assert runs.read_text() == "x"
    command(kubernetes, {"token": "revoked-hunter2"})
    fresh = make(kubernetes, kubeconfig=kubernetes.directory / "command.yaml")
    assert (await probe(fresh)).status is Status.UNKNOWN
    assert runs.read_text() == "xx", "exactly one retry"
    command(kubernetes, {"token": READER})
    assert (await probe(fresh)).status is Status.HEALTHY


async def test_a_certificate_that_ends_soon(kubernetes: KubernetesServer) -> None:
    add_nodes(kubernetes, 3)
    shown, key = certificate(kubernetes, datetime.now(UTC) + timedelta(hours=5, minutes=1))
    path = kubernetes.kubeconfig("soon.yaml", {"client-certificate-data": inline(shown), "client-key-data": inline(key)})
    words = "the credentials for cluster alpha-east expire in 5 h (warn_before_expiry: 12 h); renew the kubeconfig"
    assert said(await probe(make(kubernetes, Level.DEEP, kubeconfig=path))) == (Status.DEGRADED, words)


async def test_a_renewed_kubeconfig_counts_at_once(kubernetes: KubernetesServer) -> None:
    add_nodes(kubernetes, 3)
    check = make(kubernetes, kubeconfig=kubernetes.kubeconfig("renewed.yaml", {"token": expired_token()}))
    assert (await probe(check)).status is Status.UNKNOWN
    kubernetes.kubeconfig("renewed.yaml", {"token": READER})
    assert (await probe(check)).status is Status.HEALTHY


async def test_the_name_in_the_certificate_may_be_another_than_the_address(kubernetes: KubernetesServer) -> None:
    add_nodes(kubernetes, 3)
    named = {"tls-server-name": "cluster.example.test"}
    assert (
        await probe(make(kubernetes, kubeconfig=kubernetes.kubeconfig("named.yaml", {"token": READER}, **named)))
    ).status is Status.HEALTHY
    other = {"tls-server-name": "other.example.test"}
    result = await probe(make(kubernetes, kubeconfig=kubernetes.kubeconfig("other.yaml", {"token": READER}, **other)))
    assert result.status is Status.UNHEALTHY
    assert "certificate" in result.sentence


async def test_impersonation(kubernetes: KubernetesServer) -> None:
    add_nodes(kubernetes, 3)
    for groups, status in (([], Status.UNKNOWN), (["first", "system:masters", "last"], Status.HEALTHY)):
        path = kubernetes.kubeconfig("as.yaml", {"token": ADMIN, "as": "stranger", "as-groups": groups, "as-user-extra": {"a/b": ["c"]}})
        assert (await probe(make(kubernetes, kubeconfig=path))).status is status


async def test_url_with_a_client_certificate(kubernetes: KubernetesServer, tmp_path: Path) -> None:
    add_nodes(kubernetes, 3)
    (tmp_path / "me.pem").write_bytes(b"".join(certificate(kubernetes, datetime.now(UTC) + timedelta(hours=5, minutes=1))))
    check = make(kubernetes, Level.DEEP, token=None, cert=tmp_path / "me.pem", tls_server_name="cluster.example.test")
    words = f"the credentials for cluster alpha-east expire in 5 h (warn_before_expiry: 12 h); renew the certificate in {tmp_path}/me.pem"
    assert said(await probe(check)) == (Status.DEGRADED, words)


async def test_the_service_account_of_a_pod(kubernetes: KubernetesServer, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    add_nodes(kubernetes, 3)
    (tmp_path / "token").write_text(READER, encoding="utf-8")
    (tmp_path / "ca.crt").write_bytes(kubernetes.ca_file.read_bytes())
    monkeypatch.setattr("checks.cloudspace.access.SERVICE_ACCOUNT", tmp_path)
    own = CloudspaceOptions.model_validate({"cloudspace": "alpha-east"})
    outside = await probe(CloudspaceCheck(Level.READINESS, own))
    assert outside.status is Status.UNKNOWN
    assert "set `kubeconfig`" in outside.sentence
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", str(kubernetes.port))
    assert said(await probe(CloudspaceCheck(Level.READINESS, own))) == (Status.HEALTHY, "alpha-east is ready: 3 of 3 nodes")


async def test_the_account_that_users_install_is_enough(kubernetes: KubernetesServer, tmp_path: Path) -> None:
    add_nodes(kubernetes, 3)
    (tmp_path / "token").write_text(kubernetes.account_token(), encoding="utf-8")
    for level in Level:
        assert (await probe(make(kubernetes, level, token=None, token_file=str(tmp_path / "token")))).status is Status.HEALTHY


async def test_alive_needs_no_nodes(kubernetes: KubernetesServer) -> None:
    assert said(await probe(make(kubernetes, Level.LIVENESS))) == (Status.HEALTHY, "alpha-east's cluster API is responding")
