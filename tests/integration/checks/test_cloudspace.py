"""Tests of the cloudspace check with a real Kubernetes API server and scheduler: cluster state and authentication methods."""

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
from tests.servers.kubernetes import ADMIN, POOL, READER, UNPRIVILEGED, KubernetesServer
from tests.servers.misbehaving import refused
from tests.servers.static_http import answering_http

pytestmark = [pytest.mark.slow, pytest.mark.extended]
TIMEOUT_S = 10.0
PROVIDER_WITH_POOL = {"type": "kubernetes", "pool_label": POOL, "pools": {"runners": {"min": 3, "max": 5}}}


def make_check(kubernetes: KubernetesServer, level: Level = Level.READINESS, **options: object) -> CloudspaceCheck:
    connection = {"url": kubernetes.url, "ca": str(kubernetes.ca_file), "token": READER}
    settings = {"cloudspace": "alpha-east", "provider": PROVIDER_WITH_POOL, **({} if "kubeconfig" in options else connection), **options}
    return CloudspaceCheck(level, CloudspaceOptions.model_validate(settings))


async def probe(check: CloudspaceCheck) -> Result:
    result = await check.probe(TIMEOUT_S, RunLog())
    assert "hunter2" not in repr(result)
    return result


def status_and_message(result: Result) -> tuple[Status, str]:
    return result.status, result.sentence


def facts_of(result: Result) -> CloudspaceFacts:
    assert isinstance(result.facts, CloudspaceFacts)
    return result.facts


def add_nodes(kubernetes: KubernetesServer, count: int) -> None:
    for number in range(count):
        kubernetes.add_node(f"node-{number}", "runners")


async def test_cluster_with_all_nodes_ready_is_healthy(kubernetes: KubernetesServer) -> None:
    add_nodes(kubernetes, 3)
    kubernetes.add_node("control", taints=[{"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"}])
    result = await probe(make_check(kubernetes))
    assert status_and_message(result) == (Status.HEALTHY, "alpha-east is ready: 3 of 3 nodes")
    facts = facts_of(result)
    assert facts.parts == {"runners": Status.HEALTHY}
    assert [(pool.min, pool.max, pool.wanted) for pool in facts.pools] == [(3, 5, 3)]
    assert 0 < (facts.api_latency_s or 0) < TIMEOUT_S


async def test_stuck_scheduler_is_unhealthy(kubernetes: KubernetesServer) -> None:
    """All nodes are Ready, but new pods are never scheduled."""
    add_nodes(kubernetes, 3)
    check = make_check(kubernetes, pods_wait=1.0)
    kubernetes.scheduler.freeze()
    try:
        kubernetes.add_pod("canary")
        assert (await probe(check)).status is Status.HEALTHY, "a pod may wait a moment"
        result = await eventually_async(lambda: _probe_if_status(check, Status.UNHEALTHY))
        assert result.sentence.startswith("alpha-east has ready nodes but cannot start new pods: pod default/canary has waited ")
        assert result.sentence.endswith(" s without being scheduled")
        assert facts_of(result).parts == {"runners": Status.HEALTHY}
    finally:
        kubernetes.scheduler.thaw()
    eventually(lambda: kubernetes.node_of("canary"), what="the pod is scheduled")
    assert (await probe(check)).status is Status.HEALTHY


async def _probe_if_status(check: CloudspaceCheck, status: Status) -> Result | None:
    result = await probe(check)
    return result if result.status is status else None


async def test_unschedulable_pods_are_not_reported_as_a_stuck_scheduler(kubernetes: KubernetesServer) -> None:
    add_nodes(kubernetes, 3)
    kubernetes.add_pod("picky", nodeSelector={"disk": "none-has-it"})
    kubernetes.add_pod("gated", schedulingGates=[{"name": "example.test/later"}])
    deep = make_check(kubernetes, Level.DEEP, pods_wait=0.5)
    ready = make_check(kubernetes, pods_wait=0.5)
    result = await eventually_async(lambda: _probe_if_status(deep, Status.DEGRADED))
    assert result.sentence.startswith("alpha-east has unschedulable pods: pod default/picky has waited ")
    assert "0/3 nodes are available" in result.sentence
    assert (await probe(ready)).status is Status.HEALTHY


async def test_pod_of_another_scheduler_is_not_a_failure_of_the_cluster(kubernetes: KubernetesServer) -> None:
    add_nodes(kubernetes, 3)
    kubernetes.add_pod("batch", schedulerName="not-installed")
    result = await eventually_async(lambda: _probe_if_status(make_check(kubernetes, Level.DEEP, pods_wait=0.5), Status.DEGRADED))
    assert re.fullmatch(r"alpha-east has .*: pod default/batch has waited \d+ s \(schedulerName: not-installed\)", result.sentence)
    assert (await probe(make_check(kubernetes, pods_wait=0.5))).status is Status.HEALTHY


async def test_dead_controller_manager_is_degraded_if_its_lease_can_be_read(kubernetes: KubernetesServer) -> None:
    add_nodes(kubernetes, 3)
    leases = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases"
    roles = "/apis/rbac.authorization.k8s.io/v1/clusterroles/quorate"
    rules = kubernetes.ask("GET", roles)["rules"]
    check = make_check(kubernetes)
    for age, expected in ((timedelta(hours=-1), ()), (timedelta(hours=1), ("controller_manager_down",))):
        spec = {"holderIdentity": "a", "leaseDurationSeconds": 15, "renewTime": f"{datetime.now(UTC) - age:%Y-%m-%dT%H:%M:%S.%fZ}"}
        kubernetes.ask("POST", leases, {"metadata": {"name": "kube-controller-manager"}, "spec": spec})
        try:
            result = await probe(check)
            assert (result.status, result.causes) == (Status.DEGRADED if expected else Status.HEALTHY, expected)
            kubernetes.ask("PUT", roles, {"metadata": {"name": "quorate"}, "rules": rules[:1]})
            await eventually_async(lambda: _probe_if_status(check, Status.HEALTHY), what="a forbidden Lease is ignored")
        finally:
            kubernetes.ask("PUT", roles, {"metadata": {"name": "quorate"}, "rules": rules})
            kubernetes.ask("DELETE", f"{leases}/kube-controller-manager")
    assert result.sentence.startswith("alpha-east's controller manager has not renewed its Lease for 60 min")


async def test_cordoned_nodes_are_not_expected_while_they_are_at_most_half_of_a_pool(kubernetes: KubernetesServer) -> None:
    check = make_check(kubernetes, provider={"type": "kubernetes", "pool_label": POOL})
    kubernetes.add_node("surge", "runners")
    kubernetes.add_node("old", "runners", unschedulable=True)
    assert status_and_message(await probe(check)) == (Status.HEALTHY, "alpha-east is ready: 1 of 1 nodes")
    assert (await probe(make_check(kubernetes))).causes == ("too_few_nodes",), "`min` still applies"
    kubernetes.add_node("drained", "runners", unschedulable=True)
    assert (await probe(check)).causes == ("too_few_nodes",)


async def test_cluster_with_all_nodes_cordoned_is_unhealthy(kubernetes: KubernetesServer) -> None:
    for number in range(3):
        kubernetes.add_node(f"node-{number}", "runners", unschedulable=True)
    message = "alpha-east has ready nodes but cannot start new pods: node-0 is cordoned, and 2 more accept no pods"
    assert status_and_message(await probe(make_check(kubernetes))) == (Status.UNHEALTHY, message)


@pytest.mark.parametrize(
    ("key", "effect", "counted"),
    [
        ("node.cluster.x-k8s.io/uninitialized", "NoSchedule", 0),
        ("node.cilium.io/agent-not-ready", "NoExecute", 0),
        ("node.kubernetes.io/disk-pressure", "NoSchedule", 0),
        ("node.kubernetes.io/disk-pressure", "PreferNoSchedule", 3),
        ("example.test/runners", "NoSchedule", 3),
    ],
)
async def test_check_pool_and_balancing_count_the_same_nodes(kubernetes: KubernetesServer, key: str, effect: str, counted: int) -> None:
    for number in range(3):
        kubernetes.add_node(f"node-{number}", "runners", taints=[{"key": key, "effect": effect}])
    result = await probe(make_check(kubernetes))
    status = Status.HEALTHY if counted else Status.UNHEALTHY
    assert (result.status, facts_of(result).parts, facts_of(result).available_nodes) == (status, {"runners": status}, counted)
    assert (key in result.sentence) is (not counted)


async def test_new_node_may_keep_its_startup_taint_for_a_while(kubernetes: KubernetesServer) -> None:
    add_nodes(kubernetes, 1)
    kubernetes.add_node("new", "runners", taints=[{"key": "node.cloudprovider.kubernetes.io/uninitialized", "effect": "NoSchedule"}])
    assert (await probe(make_check(kubernetes, provider=None))).status is Status.HEALTHY
    await eventually_async(lambda: _probe_if_status(make_check(kubernetes, provider=None, building_takes=1.0), Status.DEGRADED))


async def test_failing_service_is_reported_at_liveness_and_without_credentials(kubernetes: KubernetesServer) -> None:
    async with answering_http(503) as url:
        alive = await probe(make_check(kubernetes, Level.LIVENESS, service_url=url))
        rejected = await probe(make_check(kubernetes, service_url=url, token="expired"))
    assert (alive.status, alive.causes) == (Status.DEGRADED, ("backend_down",))
    assert (rejected.is_alert_only, rejected.causes) == (True, ("backend_down", "authentication_failed"))


async def test_node_that_stopped_reporting_is_degraded(kubernetes: KubernetesServer) -> None:
    add_nodes(kubernetes, 2)
    kubernetes.add_node("node-2", "runners", ready="Unknown", since=datetime.now(UTC) - timedelta(minutes=11))
    result = await probe(make_check(kubernetes))
    assert status_and_message(result) == (Status.DEGRADED, "alpha-east has 2 of 3 nodes ready; node-2 stopped reporting 11 min ago")
    assert facts_of(result).parts == {"runners": Status.DEGRADED}


async def test_scaling_up_and_down_is_not_reported_as_node_loss(kubernetes: KubernetesServer) -> None:
    """A new node is not ready for about a minute, and a node that is scaled down stops before it is deleted."""
    add_nodes(kubernetes, 3)
    kubernetes.add_node("new", "runners", ready="False")
    kubernetes.add_node("old", "runners", ready="Unknown", taints=[{"key": "ToBeDeletedByClusterAutoscaler", "effect": "NoSchedule"}])
    assert status_and_message(await probe(make_check(kubernetes))) == (Status.HEALTHY, "alpha-east is ready: 3 of 3 nodes")
    short_timeout = make_check(kubernetes, building_takes=0.001, provider=None)  # with a minimum of three, the pool would pass
    result = await eventually_async(lambda: _probe_if_status(short_timeout, Status.DEGRADED))
    assert result.sentence == "alpha-east has 3 of 4 nodes ready; new has not become ready"


async def test_not_ready_node_is_degraded(kubernetes: KubernetesServer) -> None:
    add_nodes(kubernetes, 2)
    kubernetes.add_node("node-2", "runners", ready="False", since=datetime.now(UTC) - timedelta(minutes=11))
    assert status_and_message(await probe(make_check(kubernetes))) == (
        Status.DEGRADED,
        "alpha-east has 2 of 3 nodes ready; node-2 has not been ready for 11 min",
    )


async def test_one_deleted_node_is_degraded_and_no_nodes_is_unhealthy(kubernetes: KubernetesServer) -> None:
    add_nodes(kubernetes, 3)
    check = make_check(kubernetes)
    assert (await probe(check)).status is Status.HEALTHY
    kubernetes.remove_node("node-0")
    assert status_and_message(await probe(check)) == (Status.DEGRADED, "alpha-east has 2 of 3 nodes ready")
    kubernetes.clear()
    result = await probe(check)
    assert status_and_message(result) == (Status.UNHEALTHY, "alpha-east has no nodes: none of the 3 nodes has joined the cluster")
    assert facts_of(result).parts == {"runners": Status.UNHEALTHY}


@pytest.mark.parametrize("taint", ["aws-node-termination-handler/spot-itn", "remediator.kubernetes.azure.com/unschedulable"])
async def test_node_about_to_be_reclaimed_is_degraded(kubernetes: KubernetesServer, taint: str) -> None:
    add_nodes(kubernetes, 2)
    kubernetes.add_node("node-2", "runners", taints=[{"key": taint, "effect": "NoSchedule"}])
    message = "alpha-east will lose node node-2 soon (the provider is reclaiming the server)"
    assert status_and_message(await probe(make_check(kubernetes))) == (Status.DEGRADED, message)


async def test_exec_provider_supplies_the_provider_state(kubernetes: KubernetesServer) -> None:
    """If the command hangs, the state that the cluster itself reports is still available."""
    add_nodes(kubernetes, 2)
    (kubernetes.directory / "said.json").write_text('{"phase": "Rebalancing", "pools": [{"name": "runners", "wanted": 3}]}')
    exec_provider = {"type": "exec", "pool_label": POOL, "command": ["cat", str(kubernetes.directory / "said.json")]}
    result = await probe(make_check(kubernetes, provider=exec_provider))
    assert status_and_message(result) == (
        Status.UNKNOWN,
        'alpha-east reports the unrecognised state "Rebalancing"; alpha-east has 2 of 3 nodes ready',
    )
    assert facts_of(result).parts == {"runners": Status.DEGRADED}
    timed_out = await make_check(kubernetes, provider={**exec_provider, "command": ["sleep", "60"]}).probe(1.0, RunLog())
    message = "cannot query the provider: the provider's command sleep did not respond within 1 s"
    assert (timed_out.status, timed_out.sentence.startswith(message)) == (Status.UNKNOWN, True)
    assert facts_of(timed_out).parts == {"runners": Status.HEALTHY}


async def test_node_list_is_paginated_up_to_a_limit(kubernetes: KubernetesServer, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("checks.cloudspace.api.PAGE_SIZE", 2)
    add_nodes(kubernetes, 5)
    assert status_and_message(await probe(make_check(kubernetes))) == (Status.HEALTHY, "alpha-east is ready: 5 of 5 nodes")
    monkeypatch.setattr("checks.cloudspace.cluster.MAX_NODES", 4)
    assert status_and_message(await probe(make_check(kubernetes))) == (
        Status.UNKNOWN,
        "cluster alpha-east has more than 4 nodes, which is the check's limit",
    )


async def test_pods_are_listed_from_the_api_servers_cache(kubernetes: KubernetesServer) -> None:
    """To answer from etcd, the server reads every pod of the cluster, whatever the field selector."""
    kubernetes.add_pod("running", nodeName="node-0")
    eventually(lambda: kubernetes.ask("GET", "/api/v1/pods?resourceVersion=0")["items"])
    before = kubernetes.pods_read_from_etcd()
    await probe(make_check(kubernetes))
    assert kubernetes.pods_read_from_etcd() == before
    kubernetes.ask("GET", "/api/v1/pods?fieldSelector=spec.nodeName%3D&limit=50")
    assert kubernetes.pods_read_from_etcd() == before + 1


# ------------------------------------------------------------ service URL


async def test_service_url_decides_the_status_when_the_cluster_api_is_down(kubernetes: KubernetesServer) -> None:
    add_nodes(kubernetes, 3)
    async with answering_http(200) as healthy_url, answering_http(503) as broken_url:
        with refused() as port:
            refused_url = f"https://127.0.0.1:{port}"
            api_down = await probe(make_check(kubernetes, url=refused_url, service_url=healthy_url))
            down = await probe(make_check(kubernetes, url=refused_url, service_url=broken_url))
        service_down = await probe(make_check(kubernetes, service_url=broken_url))
    message = "alpha-east's cluster API is not responding, but the service is still available"
    assert status_and_message(api_down) == (Status.DEGRADED, message)
    assert facts_of(api_down).parts == {"runners": Status.UNKNOWN}
    assert status_and_message(down) == (Status.UNHEALTHY, "alpha-east is down: neither its cluster API nor the service responds")
    assert service_down.status is Status.UNHEALTHY
    assert service_down.sentence.startswith("alpha-east's cluster API responds, but its service check failed: ")


async def test_large_pod_list_does_not_exceed_the_response_limit(kubernetes: KubernetesServer) -> None:
    """The server's cache ignores `limit`, and these pods together exceed the size limit of a response."""
    add_nodes(kubernetes, 3)
    for number in range(100):
        kubernetes.add_pod(f"big-{number}", schedulerName="nobody", hostname="a", nodeSelector={f"key-{n}": "x" * 60 for n in range(900)})

    async def all_are_counted() -> bool:
        result = await probe(make_check(kubernetes, pods_wait=0.001))
        assert status_and_message(result) == (Status.HEALTHY, "alpha-east is ready: 3 of 3 nodes")
        cluster = facts_of(result).cluster
        return cluster is not None and cluster.other_schedulers.count == 100

    await eventually_async(all_are_counted)


async def test_hanging_cluster_api_does_not_block_the_service_check(kubernetes: KubernetesServer) -> None:
    async with answering_http(200) as healthy_url:
        check = make_check(kubernetes, service_url=healthy_url)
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


async def test_expired_credentials_are_unknown_rather_than_unhealthy(kubernetes: KubernetesServer) -> None:
    result = await probe(make_check(kubernetes, kubeconfig=kubernetes.kubeconfig("old.yaml", {"token": expired_token()})))
    message = "the credentials for cluster alpha-east have expired; renew the kubeconfig"
    assert status_and_message(result) == (Status.UNKNOWN, message)
    assert facts_of(result).api_answers


async def test_missing_credentials_are_reported(kubernetes: KubernetesServer) -> None:
    result = await probe(make_check(kubernetes, token=None))
    message = "no credentials for cluster alpha-east: `token` has no token and no certificate"
    assert status_and_message(result) == (Status.UNKNOWN, message)


async def test_misspelt_pool_name_is_not_reported_as_node_loss(kubernetes: KubernetesServer) -> None:
    add_nodes(kubernetes, 3)
    provider = {**PROVIDER_WITH_POOL, "pools": {"runnres": {"min": 3}}}
    message = (
        "no node of alpha-east belongs to the pool runnres; its nodes belong to runners. Check the pool name and that "
        "this is the right cluster"
    )
    assert status_and_message(await probe(make_check(kubernetes, provider=provider))) == (Status.DEGRADED, message)


async def test_region_comes_from_node_labels_unless_it_is_configured(kubernetes: KubernetesServer) -> None:
    kubernetes.add_node("node-0", "us-east-1", label="topology.kubernetes.io/region")
    assert facts_of(await probe(make_check(kubernetes, provider=None))).region == "us-east-1"
    assert facts_of(await probe(make_check(kubernetes, provider=None, region="dfw"))).region == "dfw"


async def test_invalid_token_and_missing_permission_are_reported(kubernetes: KubernetesServer) -> None:
    invalid_token = await probe(make_check(kubernetes, token="hunter2"))
    unauthorised = await probe(make_check(kubernetes, token=UNPRIVILEGED))
    message = "cluster alpha-east rejected the credentials as invalid or revoked; renew `token`"
    assert status_and_message(invalid_token) == (Status.UNKNOWN, message)
    message = "the credentials for cluster alpha-east are not permitted to list nodes; bind them to a role with that permission"
    assert status_and_message(unauthorised) == (Status.UNKNOWN, message)


def certificate(kubernetes: KubernetesServer, expiry: datetime) -> tuple[bytes, bytes]:
    """Return a client certificate for the user `reader`, and its private key."""
    issued = kubernetes.authority.issue_cert("reader@example.test", common_name="reader", not_after=expiry)
    return issued.cert_chain_pems[0].bytes(), issued.private_key_pem.bytes()


def to_base64(data: bytes) -> str:
    return base64.b64encode(data).decode()


@pytest.mark.parametrize(
    "method", ["certificate inline", "certificate in files", "token", "token in a file", "command", "command's certificate"]
)
async def test_each_kubeconfig_authentication_method_works(kubernetes: KubernetesServer, method: str) -> None:
    add_nodes(kubernetes, 3)
    cert_pem, key = certificate(kubernetes, datetime.now(UTC) + timedelta(days=9))
    (kubernetes.directory / "me.pem").write_bytes(cert_pem)
    (kubernetes.directory / "me.key").write_bytes(key)
    (kubernetes.directory / "me.token").write_text(f"{READER}\n")
    users: dict[str, dict[str, object]] = {
        "certificate inline": {"client-certificate-data": to_base64(cert_pem), "client-key-data": to_base64(key)},
        "certificate in files": {"client-certificate": "me.pem", "client-key": "me.key"},
        "token": {"token": READER},
        "token in a file": {"tokenFile": "me.token"},
        "command": exec_user(kubernetes, {"token": READER}),
        "command's certificate": exec_user(kubernetes, {"clientCertificateData": cert_pem.decode(), "clientKeyData": key.decode()}),
    }
    path = kubernetes.kubeconfig("way.yaml", users[method])
    result = await probe(make_check(kubernetes, Level.DEEP, kubeconfig=path))
    assert status_and_message(result) == (Status.HEALTHY, "alpha-east is ready: 3 of 3 nodes")
    assert (facts_of(result).access_ends_wall_s is not None) == method.startswith("certificate")


def exec_user(kubernetes: KubernetesServer, status: dict[str, str]) -> dict[str, object]:
    """Return a kubeconfig user whose exec plugin prints the credentials and records each run."""
    credential = json.dumps({"kind": "ExecCredential", "apiVersion": "client.authentication.k8s.io/v1", "status": status})
    (kubernetes.directory / "said.json").write_text(credential)
    script = kubernetes.directory / "login.py"
    lines = ["import os, pathlib", "here = pathlib.Path(__file__).parent", "assert 'ExecCredential' in os.environ['KUBERNETES_EXEC_INFO']"]
    lines += ["with (here / 'runs').open('a') as runs: runs.write('x')", "print((here / 'said.json').read_text())"]
    script.write_text("\n".join(lines))
    (kubernetes.directory / "runs").write_text("")
    return {"exec": {"apiVersion": "client.authentication.k8s.io/v1", "command": sys.executable, "args": [str(script)]}}


async def test_exec_plugin_runs_again_only_when_its_credentials_are_rejected(kubernetes: KubernetesServer) -> None:
    add_nodes(kubernetes, 3)
    check = make_check(kubernetes, kubeconfig=kubernetes.kubeconfig("command.yaml", exec_user(kubernetes, {"token": READER})))
    assert [(await probe(check)).status for _ in range(3)] == [Status.HEALTHY] * 3
    runs = kubernetes.directory / "runs"
    assert runs.read_text() == "x"
    exec_user(kubernetes, {"token": "revoked-hunter2"})
    fresh = make_check(kubernetes, kubeconfig=kubernetes.directory / "command.yaml")
    assert (await probe(fresh)).status is Status.UNKNOWN
    assert runs.read_text() == "xx", "exactly one retry"
    exec_user(kubernetes, {"token": READER})
    assert (await probe(fresh)).status is Status.HEALTHY


async def test_client_certificate_near_expiry_is_degraded(kubernetes: KubernetesServer) -> None:
    add_nodes(kubernetes, 3)
    cert_pem, key = certificate(kubernetes, datetime.now(UTC) + timedelta(hours=5, minutes=1))
    path = kubernetes.kubeconfig("soon.yaml", {"client-certificate-data": to_base64(cert_pem), "client-key-data": to_base64(key)})
    message = "the credentials for cluster alpha-east expire in 5 h (warn_before_expiry: 12 h); renew the kubeconfig"
    assert status_and_message(await probe(make_check(kubernetes, Level.DEEP, kubeconfig=path))) == (Status.DEGRADED, message)


async def test_renewed_kubeconfig_takes_effect_at_once(kubernetes: KubernetesServer) -> None:
    add_nodes(kubernetes, 3)
    check = make_check(kubernetes, kubeconfig=kubernetes.kubeconfig("renewed.yaml", {"token": expired_token()}))
    assert (await probe(check)).status is Status.UNKNOWN
    kubernetes.kubeconfig("renewed.yaml", {"token": READER})
    assert (await probe(check)).status is Status.HEALTHY


async def test_tls_server_name_is_used_to_verify_the_certificate(kubernetes: KubernetesServer) -> None:
    add_nodes(kubernetes, 3)
    named = {"tls-server-name": "cluster.example.test"}
    assert (
        await probe(make_check(kubernetes, kubeconfig=kubernetes.kubeconfig("named.yaml", {"token": READER}, **named)))
    ).status is Status.HEALTHY
    other = {"tls-server-name": "other.example.test"}
    result = await probe(make_check(kubernetes, kubeconfig=kubernetes.kubeconfig("other.yaml", {"token": READER}, **other)))
    assert result.status is Status.UNHEALTHY
    assert "certificate" in result.sentence


async def test_kubeconfig_impersonation_is_applied(kubernetes: KubernetesServer) -> None:
    add_nodes(kubernetes, 3)
    for groups, status in (([], Status.UNKNOWN), (["first", "system:masters", "last"], Status.HEALTHY)):
        path = kubernetes.kubeconfig("as.yaml", {"token": ADMIN, "as": "stranger", "as-groups": groups, "as-user-extra": {"a/b": ["c"]}})
        assert (await probe(make_check(kubernetes, kubeconfig=path))).status is status


async def test_url_with_a_client_certificate_authenticates_and_reports_expiry(kubernetes: KubernetesServer, tmp_path: Path) -> None:
    add_nodes(kubernetes, 3)
    (tmp_path / "me.pem").write_bytes(b"".join(certificate(kubernetes, datetime.now(UTC) + timedelta(hours=5, minutes=1))))
    check = make_check(kubernetes, Level.DEEP, token=None, cert=tmp_path / "me.pem", tls_server_name="cluster.example.test")
    message = f"the credentials for cluster alpha-east expire in 5 h (warn_before_expiry: 12 h); renew the certificate in {tmp_path}/me.pem"
    assert status_and_message(await probe(check)) == (Status.DEGRADED, message)


async def test_service_account_is_used_inside_a_pod(kubernetes: KubernetesServer, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    add_nodes(kubernetes, 3)
    (tmp_path / "token").write_text(READER)
    (tmp_path / "ca.crt").write_bytes(kubernetes.ca_file.read_bytes())
    monkeypatch.setattr("agent.toolkit.clients.kubernetes.SERVICE_ACCOUNT", tmp_path)
    options = CloudspaceOptions.model_validate({"cloudspace": "alpha-east"})
    outside = await probe(CloudspaceCheck(Level.READINESS, options))
    assert outside.status is Status.UNKNOWN
    assert "set `kubeconfig`" in outside.sentence
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", str(kubernetes.port))
    assert status_and_message(await probe(CloudspaceCheck(Level.READINESS, options))) == (
        Status.HEALTHY,
        "alpha-east is ready: 3 of 3 nodes",
    )


async def test_shipped_service_account_has_enough_permissions(kubernetes: KubernetesServer, tmp_path: Path) -> None:
    add_nodes(kubernetes, 3)
    (tmp_path / "token").write_text(kubernetes.account_token())
    for level in Level:
        assert (await probe(make_check(kubernetes, level, token=None, token_file=str(tmp_path / "token")))).status is Status.HEALTHY


async def test_liveness_is_healthy_for_a_cluster_without_nodes(kubernetes: KubernetesServer) -> None:
    assert status_and_message(await probe(make_check(kubernetes, Level.LIVENESS))) == (
        Status.HEALTHY,
        "alpha-east's cluster API is responding",
    )
