"""A Kubernetes cluster with three real kubelets on one machine, in a network namespace that has no route out.

    with running_cluster() as cluster:
        cluster.kubectl("apply -k config/kubernetes")
        cluster.nodes["node2"].power_off()

The calling thread is in that namespace meanwhile, and reaches the nodes (192.0.2.11 and up), the pods (198.51.100.0/24) and the Services
(203.0.113.0/24). A volume can be attached to any node, as a cloud's can. Not modelled: NetworkPolicy, and a boot ID for each node.
"""

import json
import os
import shlex
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.features import require_root
from tests.lab.kubernetes import images
from tests.lab.kubernetes.control_plane import ADDRESS, SERVICES, ControlPlane
from tests.lab.kubernetes.node import PREFIX, Node, own_cgroups, remove_leftovers
from tests.lab.kubernetes.shell import run
from tests.lab.priority import high_cpu_share
from tests.plugins.left_out import left_out, require_part
from tests.polling import eventually
from tests.servers.network_namespace import own_loopback

VOLUMES = 24
JsonObject = dict[str, Any]


@dataclass(frozen=True)
class Cluster:
    directory: Path
    control_plane: ControlPlane
    nodes: dict[str, Node]

    def kubectl(self, arguments: str, stdin: str = "") -> str:
        """Run kubectl in the checkout, as the administrator, and return its output."""
        options = (f"--kubeconfig={self.control_plane.admin_config}", f"--cache-dir={self.directory}/kubectl")
        return run(self.control_plane.programs / "kubectl", *options, *shlex.split(arguments), stdin=stdin)

    def apply(self, *objects: JsonObject) -> None:
        self.kubectl("apply -f -", json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))

    def get(self, path: str) -> Any:
        """Return a core object of the default namespace, such as `services/pg`. This is much cheaper than kubectl."""
        return self.control_plane.ask("GET", f"/api/v1/namespaces/default/{path}")

    def pods(self, app: str) -> dict[str, JsonObject]:
        return {pod["metadata"]["name"]: pod for pod in self.get(f"pods?labelSelector=app={app}")["items"]}

    def node_of(self, pod: str) -> Node:
        return self.nodes[self.get(f"pods/{pod}")["spec"]["nodeName"]]

    def service_address(self, name: str) -> str:
        return str(self.get(f"services/{name}")["spec"]["clusterIP"])

    def volume_of(self, claim: str) -> Path:
        return self.directory / "volumes" / self.get(f"persistentvolumeclaims/{claim}")["spec"]["volumeName"]

    def reach_services_through(self, node: Node) -> None:
        """Send this thread's connections to Services through the kube-proxy of that node."""
        run("ip", "route", "replace", SERVICES, "via", node.address)

    def logs(self, lines: int = 60) -> str:
        """Describe the pods, and return the end of each container's log."""
        files = sorted(file for node in self.nodes.values() for file in node.directory.glob("logs/pods/*/*/*.log"))
        tails = (f"--- {file.relative_to(self.directory)}\n{run('tail', '-n', str(lines), file)}" for file in files)
        return "\n".join((self.kubectl("get pods --all-namespaces -o wide"), *tails))


@contextmanager
def running_cluster() -> Iterator[Cluster]:
    binary = _require_parts()
    remove_leftovers(images.CACHE)
    with ExitStack() as stack:
        stack.enter_context(own_loopback())
        stack.enter_context(high_cpu_share())
        with images.image_store() as store:
            directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix=f"{PREFIX}{os.getpid()}-", dir=images.CACHE)))
            _add_bridge()
            control_plane = stack.enter_context(ControlPlane(binary, directory / "control-plane"))
            nodes = [stack.enter_context(Node(number, control_plane, directory)) for number in (1, 2, 3)]
            for node in nodes:
                node.install(store)
        control_plane.start()
        run("sync", "--file-system", directory)  # otherwise the first container that exits does it, and stalls every fsync
        for node in nodes:
            node.power_on()
        cluster = Cluster(directory, control_plane, {node.name: node for node in nodes})
        cluster.reach_services_through(nodes[0])
        _add_volumes(cluster)
        eventually(lambda: _count_ready_nodes(control_plane) == len(nodes), what="all nodes are ready")
        yield cluster


def _require_parts() -> Path:
    require_root()
    if not own_cgroups():
        left_out("no cgroup v1: Kubernetes nodes", "boot with systemd.unified_cgroup_hierarchy=0")
    for name in ("containerd", "nftables"):
        require_part(name)
    return require_part("kubelet")


def _add_bridge() -> None:
    run("ip", "link", "add", "lan", "address", "02:00:00:00:00:01", "up", "type", "bridge")
    run("ip", "address", "add", f"{ADDRESS}/24", "dev", "lan")
    settings = {
        "ipv4/ip_forward": 1,
        "ipv4/conf/all/send_redirects": 0,
        "ipv4/conf/lan/send_redirects": 0,
        "bridge/bridge-nf-call-iptables": 0,
    }
    for name, value in settings.items():
        if (file := Path("/proc/sys/net", name)).exists():
            file.write_text(str(value))


def _add_volumes(cluster: Cluster) -> None:
    """Add `local` volumes, because the kubelet applies `fsGroup` to those, unlike `hostPath` volumes."""
    metadata = {"name": "disk", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
    objects = [
        {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": metadata, "provisioner": "kubernetes.io/no-provisioner"}
    ]
    anywhere = {"required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}]}}
    common = {"storageClassName": "disk", "capacity": {"storage": "10Gi"}, "accessModes": ["ReadWriteOnce"], "nodeAffinity": anywhere}
    for number in range(VOLUMES):
        path = cluster.directory / f"volumes/volume{number}"
        path.mkdir(parents=True)
        spec = common | {"local": {"path": str(path)}}
        objects.append({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": path.name}, "spec": spec})
    cluster.apply(*objects)


def _count_ready_nodes(control_plane: ControlPlane) -> int:
    conditions = (entry for node in control_plane.ask("GET", "/api/v1/nodes")["items"] for entry in node["status"]["conditions"])
    return sum((entry["type"], entry["status"]) == ("Ready", "True") for entry in conditions)
