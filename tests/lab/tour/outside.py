"""What the reference stack expects outside its three hosts: Prometheus, Alertmanager, a name server, a chat and two Kubernetes clusters.

All of it runs on one further host. The calling thread must be in that host's network namespace.

The servers are real, but have no network latency. The clusters have no kubelets, so a node is Ready until the tour changes it. The chat is
a webhook that accepts every message.
"""

import base64
import json
import shutil
import sys
from pathlib import Path

from tests.lab.measurement import pager
from tests.lab.network import ROOT, Host
from tests.plugins.left_out import require_part
from tests.servers.kubernetes import KubernetesServer, kubeconfig
from tests.servers.name_servers import BindServer, ServerLocation
from tests.servers.one_process import OneProcess

EXAMPLE = ROOT / "config/examples/full-stack"
NUMBER = 41
ADDRESS = f"192.0.2.{NUMBER}"
INSTALLED_PROMETHEUS_PAGES = Path("/usr/share/prometheus/web")
PROMETHEUS_PORT = 9090
POOL = "workers"
WORKERS = ("worker-1", "worker-2", "worker-3")


class Unit(OneProcess):
    """A process that ends with its host, even if the tour is killed."""

    def __init__(self, name: str, directory: Path, host: Host) -> None:
        super().__init__(name, directory)
        self._host = host

    def run(self, *command: str | Path, user: str | None = None) -> None:
        assert user is None
        self._host.start_unit(str(self.directory), [*map(str, command)], self.log_file, restart=False)


class Cloudspace(KubernetesServer):
    """A real API server, etcd and scheduler. Its nodes are only objects."""

    address = ADDRESS

    def __init__(self, host: Host, directory: Path) -> None:
        self._host = host
        super().__init__(require_part("Kubernetes"), directory)

    def _process(self, name: str) -> Unit:
        (self.directory / name).mkdir()
        return Unit(name, self.directory / name, self._host)

    def add_workers(self) -> None:
        for name in WORKERS:
            self.add_node(name, POOL)

    def account_kubeconfig(self) -> str:
        """Return a kubeconfig for the service account of config/kubernetes/account.yaml. It outlasts any use of --watch."""
        authority = {"certificate-authority-data": base64.b64encode(self.ca_file.read_bytes()).decode()}
        return json.dumps(kubeconfig(self.url, {"token": self.account_token(365 * 86400)}, **authority))


def _web_options(directory: Path) -> list[str]:
    """Tell an unpacked Debian Prometheus where its pages are. They link to libraries, which are in its tree unless they are installed."""
    web = require_part("Prometheus").resolve().parents[1] / "share/prometheus/web"
    if not web.is_dir():
        return []
    shutil.copytree(web, directory, symlinks=True)
    for link in [path for path in directory.rglob("*") if path.is_symlink()]:
        targets = [(root / link.parent.relative_to(directory) / link.readlink()).resolve() for root in (web, INSTALLED_PROMETHEUS_PAGES)]
        link.unlink()
        link.symlink_to(next(filter(Path.exists, targets), targets[0]))
    return [f"--web.local-assets={directory}"]


class Outside:
    """The services on the monitoring host. Their files are in `directory`."""

    def __init__(self, host: Host, directory: Path) -> None:
        self.host = host
        self._directory = directory
        shutil.copytree(EXAMPLE, directory)
        shutil.copy(ROOT / "alerts/quorate.rules.yml", directory)
        self._name_server = BindServer(require_part("BIND"), at=ServerLocation(directory, ADDRESS))
        self.cloudspaces = {name: Cloudspace(host, directory / name) for name in ("east", "west")}

    def start(self) -> dict[str, str]:
        """Start what the agents use, and return the files that they need for it, by name."""
        self._start_unit("bind", *self._name_server.prepare())
        self._start_unit("chat", sys.executable, "-m", pager.__name__, ADDRESS, self._directory / "messages")
        files = {"tsig.key": self._name_server.key_file.read_text(encoding="ascii"), "chat.url": f"http://{ADDRESS}:{pager.PORT}/chat"}
        for name, cloudspace in self.cloudspaces.items():
            cloudspace.start()
            cloudspace.add_workers()
            files[f"{name}.kubeconfig"] = cloudspace.account_kubeconfig()
        return files

    def start_monitoring(self, alerts_token: str) -> None:
        (self._directory / "alerts.token").write_text(alerts_token, encoding="ascii")
        for name, data_option, *options in (
            ("Prometheus", "storage.tsdb.path", *_web_options(self._directory / "web")),
            ("Alertmanager", "storage.path", "--cluster.listen-address="),
        ):
            path = self._directory / name.lower()
            self._start_unit(name, require_part(name), f"--config.file={path}.yml", f"--{data_option}={path}", *options)

    def messages(self, since_ns: int) -> list[pager.Notification]:
        """Return what has reached the chat or the pager since then."""
        return [message for message in pager.read_notifications(self._directory / "messages") if message.at_ns >= since_ns]

    def _start_unit(self, name: str, *command: str | Path) -> None:
        self.host.start_unit(name, [*map(str, command)], self._directory / f"{name}.log", {"PYTHONPATH": str(ROOT)})
