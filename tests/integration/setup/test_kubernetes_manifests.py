"""Tests that a real API server accepts every object in config/kubernetes and the pods that they create.

tests/lab/kubernetes runs the pods.
"""

import subprocess
import urllib.error
from pathlib import Path
from typing import Any

import pytest
import yaml

from agent.configuration.loader import parse
from tests.plugins.left_out import require_part
from tests.servers.kubernetes import MANIFESTS, KubernetesServer, manifests

pytestmark = pytest.mark.slow


def dry_run(kubernetes: KubernetesServer, manifest: dict[str, Any]) -> str:
    """Return why the API server rejects the object in a namespace with the restricted pod standard, or "" if it accepts it."""
    version = f"/{'apis' if '/' in manifest['apiVersion'] else 'api'}/{manifest['apiVersion']}"
    kind = next(resource for resource in kubernetes.ask("GET", version)["resources"] if resource["kind"] == manifest["kind"])
    namespace_path = f"/namespaces/{manifest['metadata'].get('namespace', 'strict')}" if kind["namespaced"] else ""
    try:
        kubernetes.ask("POST", f"{version}{namespace_path}/{kind['name']}?dryRun=All&fieldValidation=Strict", manifest)
    except urllib.error.HTTPError as error:
        with error:
            return error.read().decode()
    return ""


@pytest.mark.extended
def test_api_server_accepts_the_manifests_and_their_pods(kubernetes: KubernetesServer) -> None:
    strict = {"name": "strict", "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}
    kubernetes.ask("POST", "/api/v1/namespaces", {"metadata": strict})
    files = yaml.safe_load((MANIFESTS / "kustomization.yaml").read_text().replace("#- ", "- "))["resources"]
    assert {*files, "kustomization.yaml"} == {file.name for file in MANIFESTS.glob("*.yaml")}
    for manifest in manifests(*(file for file in files if file != "account.yaml")):  # the test server has already installed that one
        assert dry_run(kubernetes, manifest) == ""
        if template := manifest.get("spec", {}).get("template"):
            claims = [claim["metadata"]["name"] for claim in manifest["spec"].get("volumeClaimTemplates", ())]
            spec = template["spec"]
            spec.setdefault("volumes", []).extend({"name": name, "persistentVolumeClaim": {"claimName": name}} for name in claims)
            pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "one"}, "spec": spec}
            assert dry_run(kubernetes, pod) == ""
            assert "unknown field" in dry_run(kubernetes, pod | {"spec": spec | {"volume": []}})
            assert "restricted" in dry_run(kubernetes, pod | {"spec": spec | {"hostPID": True, "shareProcessNamespace": False}})


def test_embedded_quorate_and_prometheus_configurations_are_valid(tmp_path: Path) -> None:
    config_maps = [manifest for manifest in manifests("postgres.yaml", "nodes.yaml", "cluster.yaml") if manifest["kind"] == "ConfigMap"]
    parsed = [parse(manifest["data"]["quorate.yaml"], "quorate.yaml", {"HOST_IP": "192.0.2.11"}) for manifest in config_maps]
    assert [([*configuration.nodes], [*configuration.checks]) for configuration in parsed] == [
        (["pg-0", "pg-1", "pg-2"], ["postgres"]),
        (["node"], ["kubelet", "cluster-dns", "disk"]),
        (["cluster"], ["cluster"]),
    ]
    scrape = yaml.safe_load((MANIFESTS / "prometheus.yml").read_text())
    del scrape["scrape_configs"][0]["kubernetes_sd_configs"]  # Debian builds Prometheus without it
    (tmp_path / "prometheus.yml").write_text(yaml.safe_dump(scrape))
    subprocess.run([require_part("promtool"), "check", "config", tmp_path / "prometheus.yml"], check=True, timeout=240)
