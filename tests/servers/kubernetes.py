"""A real Kubernetes control plane on loopback, for tests: API server, etcd and scheduler. Nodes are only objects that a test creates.

with KubernetesServer(binary) as kubernetes:
    kubernetes.start()
    kubernetes.add_node("one")

There is no kubelet, so a scheduled pod stays Pending and only the test changes a node.
"""

import json
import re
import shutil
import ssl
import tempfile
import urllib.error
import urllib.request
from contextlib import ExitStack
from datetime import UTC, datetime
from pathlib import Path
from types import TracebackType
from typing import Any, Self

import trustme
import yaml
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa

from agent.demo.throwaway_postgres import free_port
from tests.servers.one_process import OneProcess

ADMIN = "admin-hunter2"
READER = "reader-hunter2"
UNPRIVILEGED = "stranger-hunter2"
"""Tokens: ADMIN may do anything, READER may list nodes and pods, and UNPRIVILEGED may do nothing."""
MANIFESTS = Path(__file__).parents[2] / "config" / "kubernetes"
"""The manifests that users install in their clusters. READER has exactly the privileges in account.yaml."""
RBAC_API = "/apis/rbac.authorization.k8s.io/v1"
API_PATHS = {
    "ServiceAccount": "/api/v1/namespaces/kube-system/serviceaccounts",
    "Secret": "/api/v1/namespaces/kube-system/secrets",
    "ClusterRole": f"{RBAC_API}/clusterroles",
    "ClusterRoleBinding": f"{RBAC_API}/clusterrolebindings",
}
POOL = "example.test/pool"


def manifests(*files: str) -> list[dict[str, Any]]:
    """Return the objects in these files of config/kubernetes."""
    return [manifest for file in files for manifest in yaml.safe_load_all((MANIFESTS / file).read_text())]


class KubernetesServer:
    """A cluster in its own directory. The CA `authority` signs the server's certificate and is trusted for client certificates."""

    address = "127.0.0.1"
    other_names: tuple[str, ...] = ("cluster.example.test",)
    api_options: tuple[str, ...] = ("--disable-admission-plugins=ServiceAccount,TaintNodesByCondition",)
    """No controller creates accounts or removes taints."""

    def __init__(self, binary: Path, directory: Path | None = None) -> None:
        self.directory = directory or Path(tempfile.mkdtemp(prefix="q-kubernetes-"))
        self.directory.mkdir(exist_ok=True)
        self._processes = ExitStack()
        self._processes.callback(shutil.rmtree, self.directory, ignore_errors=True)
        self.authority = trustme.CA()
        self.ca_file = self.directory / "ca.pem"
        self.authority.cert_pem.write_to_path(self.ca_file)
        self.port = free_port()
        self.url = f"https://{self.address}:{self.port}"
        self.programs = binary.resolve().parent
        self._etcd, self.api, self.scheduler = (self._process(name) for name in ("etcd", "api", "scheduler"))
        self._context = ssl.create_default_context(cafile=self.ca_file)

    def _process(self, name: str) -> OneProcess:
        directory = self.directory / name
        directory.mkdir()
        return self._processes.enter_context(OneProcess(name, directory))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self._processes.close()

    def start(self) -> None:
        """Start the API server, wait until it accepts objects, and start the scheduler."""
        etcd_port = free_port()
        etcd = f"http://127.0.0.1:{etcd_port}"
        client = ("--listen-client-urls", etcd, "--advertise-client-urls", etcd)
        peer = ("--listen-peer-urls", "http://127.0.0.1:0", "--unsafe-no-fsync")
        self._etcd.run(self.programs / "etcd", "--data-dir", self.directory / "etcd" / "data", *client, *peer)
        self._start_api(etcd)
        self.api.wait_for_startup(self._is_ready)
        self._install_account()
        config = self.kubeconfig("scheduler.yaml", {"token": ADMIN})
        self.scheduler.run(self.programs / "kube-scheduler", "--kubeconfig", config, "--leader-elect=false", "--secure-port=0")

    def _start_api(self, etcd: str) -> None:
        key = self.directory / "accounts.key"
        tokens = self.directory / "tokens"
        certificate = self.directory / "server.pem"
        private_key = rsa.generate_private_key(public_exponent=65537, key_size=2048)
        no_encryption = serialization.NoEncryption()
        key.write_bytes(private_key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, no_encryption))
        tokens.write_text(f'{ADMIN},admin,1,"system:masters"\n{READER},reader,2\n{UNPRIVILEGED},stranger,3\n')
        self.authority.issue_cert(self.address, *self.other_names).private_key_and_cert_chain_pem.write_to_path(certificate)
        self.api.run(
            self.programs / "kube-apiserver",
            f"--etcd-servers={etcd}",
            f"--secure-port={self.port}",
            f"--bind-address={self.address}",
            f"--cert-dir={self.directory / 'certificates'}",
            f"--tls-cert-file={certificate}",
            f"--tls-private-key-file={certificate}",
            f"--client-ca-file={self.ca_file}",
            f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}",
            "--service-account-issuer=https://accounts.example.test",
            f"--token-auth-file={tokens}",
            "--authorization-mode=RBAC",
            *self.api_options,
        )

    def _is_ready(self) -> bool:
        try:
            return self.ask("GET", "/api/v1/namespaces/default")["kind"] == "Namespace"
        except urllib.error.HTTPError as error:
            error.close()
            return False
        except OSError:
            return False

    def _install_account(self) -> None:
        for manifest in manifests("account.yaml"):
            self.ask("POST", API_PATHS[manifest["kind"]], manifest)
            if manifest["kind"] == "ClusterRoleBinding":
                reader = {"apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": "reader"}
                self.ask("POST", API_PATHS[manifest["kind"]], {**manifest, "metadata": {"name": "reader"}, "subjects": [reader]})

    def account_token(self, lifetime_s: int = 3600) -> str:
        """Request a token for quorate's service account and return it. This cluster has no controller that would create one."""
        response = self.ask("POST", f"{API_PATHS['ServiceAccount']}/quorate/token", {"spec": {"expirationSeconds": lifetime_s}})
        return str(response["status"]["token"])

    # ------------------------------------------------------------ objects

    def ask(self, method: str, path: str, body: object = None) -> Any:
        """Send one request as the administrator and return its JSON. Raises urllib's HTTPError if it is rejected."""
        return json.loads(self._request(method, path, None if body is None else json.dumps(body).encode()))

    def pods_read_from_etcd(self) -> int:
        """Return how many pods the API server has fetched from etcd to answer list requests."""
        metrics = self._request("GET", "/metrics", None).decode()
        return sum(map(int, re.findall(r'^apiserver_storage_list_fetched_objects_total\{.*"pods".*\} (\d+)$', metrics, re.MULTILINE)))

    def _request(self, method: str, path: str, data: bytes | None) -> bytes:
        headers = {"Authorization": f"Bearer {ADMIN}", "Content-Type": "application/json"}
        request = urllib.request.Request(f"{self.url}{path}", data, headers, method=method)  # noqa: S310 (a local test server)
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=self._context))
        with opener.open(request, timeout=240) as response:
            return bytes(response.read())

    def clear(self) -> None:
        """Delete all nodes and pods."""
        self.ask("DELETE", "/api/v1/namespaces/default/pods", {"gracePeriodSeconds": 0})
        self.ask("DELETE", "/api/v1/nodes")

    def add_node(
        self, name: str, pool: str = "", *, label: str = POOL, ready: str = "True", since: datetime | None = None, **spec: object
    ) -> None:
        """Create a node as its kubelet would report it. `ready` is True, False or Unknown, and `spec` holds fields such as taints."""
        timestamp = (since or datetime.now(UTC)).strftime("%Y-%m-%dT%H:%M:%SZ")
        conditions = [{"type": kind, "status": "False"} for kind in ("MemoryPressure", "DiskPressure")]
        resources = {"cpu": "4", "memory": "8Gi", "pods": "10"}
        status = {
            "conditions": [*conditions, {"type": "Ready", "status": ready, "lastTransitionTime": timestamp}],
            "allocatable": resources,
        }
        labels = {label: pool} if pool else {}
        self.ask(
            "POST",
            "/api/v1/nodes",
            {"metadata": {"name": name, "labels": labels}, "spec": spec, "status": {**status, "capacity": resources}},
        )

    def remove_node(self, name: str) -> None:
        self.ask("DELETE", f"/api/v1/nodes/{name}")

    def add_pod(self, name: str, **spec: object) -> None:
        container = {"name": "main", "image": "example.test/none"}
        self.ask("POST", "/api/v1/namespaces/default/pods", {"metadata": {"name": name}, "spec": {"containers": [container], **spec}})

    def node_of(self, pod: str) -> str:
        """Return the node on which the pod was scheduled, or an empty string if it has not been yet."""
        return str(self.ask("GET", f"/api/v1/namespaces/default/pods/{pod}")["spec"].get("nodeName", ""))

    # ------------------------------------------------------------ access

    def kubeconfig(self, name: str, user: dict[str, object], **cluster: object) -> Path:
        """Write a kubeconfig into the cluster's directory and return its path. It is written as JSON, which is valid YAML."""
        path = self.directory / name
        path.write_text(json.dumps(kubeconfig(self.url, user, **{"certificate-authority": "ca.pem", **cluster})))
        return path


def kubeconfig(server: str, user: dict[str, object], **cluster: object) -> dict[str, object]:
    """Return the content of a kubeconfig with one context."""
    return {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "here",
        "contexts": [{"name": "here", "context": {"cluster": "it", "user": "me"}}],
        "clusters": [{"name": "it", "cluster": {"server": server, **cluster}}],
        "users": [{"name": "me", "user": user}],
    }
