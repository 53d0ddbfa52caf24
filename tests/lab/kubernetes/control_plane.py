"""The control plane for real nodes: the API server and the scheduler of tests/servers/kubernetes.py, the controllers, and CoreDNS.

Unlike in a real cluster, there is one API server, and CoreDNS runs beside it instead of in pods, so the loss of a node affects neither.
"""

from pathlib import Path

from tests.lab.kubernetes.shell import Daemon
from tests.servers.kubernetes import ADMIN, KubernetesServer

ADDRESS = "192.0.2.1"
SERVICES = "203.0.113.0/24"
COREFILE = """\
cluster.local {{
    kubernetes cluster.local {{
        kubeconfig {kubeconfig} here
    }}
    cache 30
}}
. {{
    template ANY ANY {{
        rcode NXDOMAIN
    }}
}}
"""


class ControlPlane(KubernetesServer):
    """It runs outside the nodes, so it survives their loss. The caller's network namespace must have ADDRESS."""

    address = ADDRESS
    other_names = ("203.0.113.1", "kubernetes.default.svc")
    api_options = (
        f"--advertise-address={ADDRESS}",
        f"--service-cluster-ip-range={SERVICES}",
        "--kubelet-preferred-address-types=InternalIP",
    )

    def __init__(self, binary: Path, directory: Path) -> None:
        super().__init__(binary, directory)
        self.admin_config = self.kubeconfig("admin.yaml", {"token": ADMIN}, **{"certificate-authority": str(self.ca_file)})
        self.dns = self._process("dns")
        self._controllers = self._process("controllers")

    def _process(self, name: str) -> Daemon:
        return self._processes.enter_context(Daemon(name, self.directory))

    def _install_account(self) -> None:
        """The tests apply it with the other manifests."""

    def start(self) -> None:
        super().start()
        self._controllers.run(
            self.programs / "kube-controller-manager",
            f"--kubeconfig={self.admin_config}",
            "--leader-elect=false",
            "--secure-port=0",
            f"--root-ca-file={self.ca_file}",
            f"--flex-volume-plugin-dir={self._controllers.directory}/plugins",
            f"--service-account-private-key-file={self.directory}/accounts.key",
        )
        self.start_dns()

    def start_dns(self) -> None:
        corefile = self.dns.directory / "Corefile"
        corefile.write_text(COREFILE.format(kubeconfig=self.admin_config))
        self.dns.run(self.programs / "coredns", "-conf", corefile)
