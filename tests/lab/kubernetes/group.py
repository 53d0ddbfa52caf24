"""The shipped manifests in a cluster, installed as docs/kubernetes.md says, and what their agents report."""

import http.client
import json
import os
import shutil
import sys
from contextlib import closing, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from tests.lab.kubernetes.cluster import Cluster, JsonObject
from tests.lab.kubernetes.shell import run
from tests.polling import eventually
from tests.servers.kubernetes import MANIFESTS

START_LIMIT_S = 400


@dataclass(frozen=True)
class Group:
    """A group whose members are the pods of the StatefulSet `app`."""

    cluster: Cluster
    app: str
    name: str

    def secret(self, file: str) -> str:
        return (self.cluster.directory / "secrets" / file).read_text().strip()

    def ask(self, pod: str, path: str) -> Any:
        """Return the JSON of an agent's route, or None unless it responds with 200."""
        body = self._get(self.cluster.pods(self.app).get(pod, {}), path)
        return None if body is None else json.loads(body)

    def with_role(self, role: str) -> list[str]:
        """Return the pods whose agents report this role: leader, replica or sync."""
        return [name for name, pod in self.cluster.pods(self.app).items() if self._get(pod, f"/groups/{self.name}/{role}") is not None]

    def leader(self) -> str:
        return eventually(lambda: self.with_role("leader"), START_LIMIT_S, f"{self.name} has a leader")[0]

    def reasons_after(self, epoch: int) -> list[str]:
        """Return why each later epoch began, once the history has the current one."""
        current = self.epoch()

        def reasons() -> dict[int, str]:
            entries = self.ask(self.leader(), f"/api/v1/history/{self.name}") or ()
            return {entry["epoch"]: entry["reason"] for entry in entries if entry["reason"] != "back"}

        eventually(lambda: current in reasons(), what=f"the history has epoch {current}")
        return [reason for number, reason in sorted(reasons().items()) if number > epoch]

    def epoch(self) -> int:
        return int(eventually(lambda: self.ask(self.leader(), "/api/v1/status"))["groups"][0]["epoch"])

    def _get(self, pod: JsonObject, path: str) -> bytes | None:
        if address := pod.get("status", {}).get("podIP"):
            with suppress(OSError, http.client.HTTPException), closing(http.client.HTTPConnection(address, 8480, timeout=3)) as connection:
                connection.request("GET", path, headers={"Authorization": f"Bearer {self.secret('operator.token')}"})
                response = connection.getresponse()
                return response.read() if response.status == 200 else None
        return None


def install(cluster: Cluster, *resources: str) -> Path:
    """Create the Secret, and apply a copy of the manifests with these resources in its kustomization. Return that copy."""
    secrets = cluster.directory / "secrets"
    secrets.mkdir()
    run("env", f"PATH={Path(sys.executable).parent}:{os.environ['PATH']}", "bash", "config/container/quorate-container", "secrets", secrets)
    cluster.kubectl(f"create secret generic quorate --from-file={secrets}")
    cluster.kubectl("label namespace default pod-security.kubernetes.io/enforce=restricted")
    copy = shutil.copytree(MANIFESTS, cluster.directory / "manifests")
    kustomization = yaml.safe_load((copy / "kustomization.yaml").read_text())
    (copy / "kustomization.yaml").write_text(yaml.safe_dump(kustomization | {"resources": list(resources)}))
    if "etcd.yaml" in resources:
        lines = (copy / "postgres.yaml").read_text().replace(" consul: ", " etcd: ").splitlines(keepends=True)
        (copy / "postgres.yaml").write_text("".join(line.replace("#url:", "url:") for line in lines if "consul-0" not in line))
    cluster.kubectl(f"apply -k {copy}")
    return copy


def wait_until_whole(group: Group) -> None:
    """Wait until every pod of the namespace is ready, and Postgres has a primary and two standbys, of which one is synchronous."""
    eventually(lambda: all_pods_are_ready(group.cluster) and _has_all_roles(group), START_LIMIT_S, f"{group.name} is whole")


def _has_all_roles(group: Group) -> bool:
    return len(group.with_role("replica")) == 2 and bool(group.with_role("sync")) and bool(group.with_role("leader"))


def all_pods_are_ready(cluster: Cluster) -> bool:
    kinds = (cluster.control_plane.ask("GET", f"/apis/apps/v1/namespaces/default/{kind}") for kind in ("statefulsets", "deployments"))
    is_complete = all(item["status"].get("readyReplicas") == item["spec"]["replicas"] for kind in kinds for item in kind["items"])
    return is_complete and not any("deletionTimestamp" in pod["metadata"] for pod in cluster.get("pods")["items"])
