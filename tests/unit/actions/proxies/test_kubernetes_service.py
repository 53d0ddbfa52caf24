"""Tests the route against a real API server, as a pod's service account that has only the documented privileges."""

import json
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from typing import Any

import pytest
from pydantic import ValidationError

from actions.base import ActionError, Guard
from actions.endpoint import Leader, Superseded
from actions.proxies.common import UpdateMark
from actions.proxies.kubernetes_service import (
    APPLIED_ANNOTATION,
    MARK_ANNOTATION,
    NO_POD,
    POD_LABEL,
    KubernetesServiceEndpoint,
    KubernetesServiceOptions,
)
from tests.contract.proxy_harness import NODES, TIMEOUT, ProxyHarness
from tests.guards import GUARD, ignore_step
from tests.plugins.left_out import require_part
from tests.polling import eventually
from tests.servers.kubernetes import RBAC_API, KubernetesServer

NAMESPACE = "/api/v1/namespaces/shop"
SERVICE = f"{NAMESPACE}/services/pg-main"


class KubernetesServiceHarness(ProxyHarness):
    """There is no kube-proxy, so a client reaches the pods that the API server finds with the Service's selector."""

    endpoint_type = KubernetesServiceEndpoint

    def __init__(self, stack: ExitStack) -> None:
        super().__init__(stack)
        self.server = stack.enter_context(KubernetesServer(require_part("Kubernetes")))
        self.server.start()
        self.server.scheduler.kill()
        self.server.ask("POST", "/api/v1/namespaces", {"metadata": {"name": "shop"}})
        self.add_account("pg", "get", "patch")
        for node in NODES:
            spec = {"serviceAccountName": "pg", "containers": [{"name": "main", "image": "example.test/none"}]}
            self.server.ask(
                "POST", f"{NAMESPACE}/pods", {"metadata": {"name": node, "labels": {"app": "pg", POD_LABEL: node}}, "spec": spec}
            )
        self.token_file = self.server.directory / "token"
        self.token_file.write_text(self.token("pg"))
        self.create_service()

    def backends(self) -> Mapping[str, int]:
        return dict.fromkeys(NODES, 5432)

    def add_account(self, name: str, *verbs: str) -> None:
        named = {"metadata": {"name": name}}
        rule = {"apiGroups": [""], "resources": ["services"], "resourceNames": ["pg-main"], "verbs": verbs}
        binding = {"roleRef": {"kind": "Role", "name": name}, "subjects": [{"kind": "ServiceAccount", "name": name}]}
        self.server.ask("POST", f"{NAMESPACE}/serviceaccounts", named)
        self.server.ask("POST", f"{RBAC_API}/namespaces/shop/roles", {**named, "rules": [rule]})
        self.server.ask("POST", f"{RBAC_API}/namespaces/shop/rolebindings", {**named, **binding})
        asked = {"namespace": "shop", "resource": "services", "name": "pg-main", "verb": verbs[0]}
        review = {"spec": {"user": f"system:serviceaccount:shop:{name}", "resourceAttributes": asked}}
        eventually(lambda: self.server.ask("POST", "/apis/authorization.k8s.io/v1/subjectaccessreviews", review)["status"]["allowed"])

    def token(self, account: str, pod: str = "") -> str:
        spec = {"boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": pod}} if pod else {}
        return str(self.server.ask("POST", f"{NAMESPACE}/serviceaccounts/{account}/token", {"spec": spec})["status"]["token"])

    def create_service(self, annotations: Mapping[str, str] | None = None, **spec: object) -> None:
        service = {"metadata": {"name": "pg-main", "annotations": annotations}, "spec": {"ports": [{"port": 5432}], **spec}}
        self.server.ask("POST", f"{NAMESPACE}/services", service)

    def replace_service(self, annotations: Mapping[str, str] | None = None, **spec: object) -> None:
        self.server.ask("DELETE", SERVICE)
        self.create_service(annotations, **spec)

    def service(self) -> Any:
        return self.server.ask("GET", SERVICE)

    def options(self) -> Mapping[str, object]:
        return {"name": "pg-main", "namespace": "shop", "url": self.server.url, "token_file": self.token_file, "ca": self.server.ca_file}

    def reached_node(self) -> str | None:
        selector = ",".join(f"{key}%3D{value}" for key, value in self.service()["spec"].get("selector", {}).items())
        pods = self.server.ask("GET", f"{NAMESPACE}/pods?labelSelector={selector}")["items"] if selector else []
        return pods[0]["metadata"]["name"] if len(pods) == 1 else None

    def tamper(self) -> None:
        service = self.service()
        service["spec"]["selector"] = {"app": "pg"}
        self.server.ask("PUT", SERVICE, service)

    def restart(self) -> None:
        """The API server keeps its objects in a restart, so recreate the Service instead."""
        self.replace_service()

    @contextmanager
    def unresponsive(self) -> Iterator[None]:
        self.server.api.freeze()
        try:
            yield
        finally:
            self.server.api.thaw()


@pytest.fixture(scope="module")
def shared_harness() -> Iterator[KubernetesServiceHarness]:
    with ExitStack() as stack:
        yield KubernetesServiceHarness(stack)


@pytest.fixture
def harness(shared_harness: KubernetesServiceHarness) -> KubernetesServiceHarness:
    shared_harness.token_file.write_text(shared_harness.token("pg"))
    shared_harness.replace_service()
    return shared_harness


def endpoint(**options: object) -> KubernetesServiceEndpoint:
    return KubernetesServiceEndpoint(KubernetesServiceOptions.model_validate({"name": "pg-main", "timeout": TIMEOUT, **options}))


@pytest.mark.parametrize("options", [{"token_file": "/token"}, {"ca": "/ca.pem"}, {"url": "https://127.0.0.1"}, {"name": "../pods"}])
def test_incomplete_options_are_rejected(options: dict[str, object]) -> None:
    with pytest.raises(ValidationError):
        endpoint(**options)


@pytest.mark.slow
@pytest.mark.extended
class TestWithApiServer:
    async def test_late_write_of_a_former_leader_is_rejected(self, harness: KubernetesServiceHarness) -> None:
        older = harness.leader("pg1")
        newer = harness.leader("pg2")

        def elect_another() -> None:
            service = harness.service()
            service["metadata"]["annotations"] = {MARK_ANNOTATION: UpdateMark.of(newer).text}
            service["spec"]["selector"] = {POD_LABEL: "pg2"}
            harness.server.ask("PUT", SERVICE, service)

        with pytest.raises(Superseded):
            await harness.endpoint().update(older, Guard(elect_another, ignore_step))
        assert harness.reached_node() == "pg2"

    async def test_selector_from_a_manifest_is_replaced_and_reported(self, harness: KubernetesServiceHarness) -> None:
        spec = {"selector": {"app": "haproxy"}}
        harness.replace_service({APPLIED_ANNOTATION: json.dumps({"spec": spec})}, **spec)
        leader = harness.leader("pg1")
        await harness.endpoint().update(leader, GUARD)
        state = await harness.endpoint().read_state(leader)
        assert (harness.reached_node(), state.is_current, bool(state.warning)) == ("pg1", True, True)
        harness.replace_service({APPLIED_ANNOTATION: json.dumps({"spec": {}})})
        assert (await harness.endpoint().read_state(leader)).warning == ""

    async def test_standby_withdraws_only_its_own_pod(self, harness: KubernetesServiceHarness) -> None:
        older = harness.leader("pg2")
        leader = harness.leader("pg1")
        await harness.endpoint().update(leader, GUARD)
        await harness.endpoint().withdraw(replace(older, epoch=0))
        assert harness.reached_node() == "pg1"
        await harness.endpoint().withdraw(replace(leader, epoch=0))
        assert harness.service()["spec"]["selector"] == {POD_LABEL: NO_POD}
        with pytest.raises(Superseded):
            await harness.endpoint().update(older, GUARD)
        await harness.endpoint().update(leader, GUARD)
        assert harness.reached_node() == "pg1"

    async def test_pod_uses_its_rotating_token_and_must_have_the_name_of_the_node(
        self, harness: KubernetesServiceHarness, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        in_pod = endpoint()
        leader = harness.leader("pg1")
        monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
        with pytest.raises(ActionError, match="not running in a pod"):
            await in_pod.verify_access(leader)
        monkeypatch.setattr("agent.toolkit.clients.kubernetes.SERVICE_ACCOUNT", harness.server.directory)
        monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
        monkeypatch.setenv("KUBERNETES_SERVICE_PORT", str(harness.server.port))
        (harness.server.directory / "ca.crt").write_bytes(harness.server.ca_file.read_bytes())
        token = harness.token("pg", pod="pg1")
        harness.token_file.write_text(token[:-8])
        with pytest.raises(ActionError, match="rejected the credentials"):
            await in_pod.update(leader, GUARD)
        harness.token_file.write_text(token)
        await in_pod.update(leader, GUARD)
        with pytest.raises(ActionError, match="runs in the pod pg1"):
            await in_pod.verify_access(harness.leader("pg2"))
        assert harness.reached_node() == "pg1"

    async def test_access_test_finds_what_would_fail_an_update(self, harness: KubernetesServiceHarness) -> None:
        async def assert_refused(problem: str, candidate: Leader) -> None:
            for call in (harness.endpoint().verify_access(candidate), harness.endpoint().update(candidate, GUARD)):
                with pytest.raises(ActionError, match=problem):
                    await call

        leader = harness.leader("pg1")
        await assert_refused("gives the members their addresses", replace(leader, address="pg1.pg-main.shop.svc"))
        harness.replace_service(type="ExternalName", externalName="db.example.test")
        await assert_refused("ExternalName", leader)
        harness.server.ask("DELETE", SERVICE)
        await assert_refused("does not exist", leader)
        harness.create_service()
        harness.add_account("reader", "get")
        harness.token_file.write_text(harness.token("reader"))
        await assert_refused("may not patch Service pg-main in the namespace shop", leader)
        assert "selector" not in harness.service()["spec"]
