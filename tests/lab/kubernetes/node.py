"""A Kubernetes node: containerd, a kubelet and kube-proxy in their own namespaces and cgroups. boot.sh starts them.

The kernel removes a node's mounts and namespaces with its first process. Its cgroups have the test's pid in their names, so that the next
test can remove those of a killed one.
"""

import contextlib
import json
import os
import shutil
from pathlib import Path
from types import TracebackType

from tests.lab.kubernetes.control_plane import ADDRESS, ControlPlane
from tests.lab.kubernetes.shell import Daemon, run
from tests.polling import eventually

PREFIX = "q-kubelet-"
PODS = "198.51.100.0/24"
CGROUPS = Path("/sys/fs/cgroup")
CPU_SHARES = 8192
"""Each thread of the control plane has 1024. A node has more, so that its pods do not starve while the API server is busy."""
CONTAINERD = """\
version = 2
root = "{directory}/containerd"
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/library/pause:local"
restrict_oom_score_adj = true  # lowering it needs CAP_SYS_RESOURCE
disable_apparmor = true
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "{plugins}"
conf_dir = "{directory}/cni"
"""
KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
    "cgroupDriver": "cgroupfs",
    "clusterDNS": [ADDRESS],
    "clusterDomain": "cluster.local",
    "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock",
    "evictionHard": {"memory.available": "10Mi"},
    "failSwapOn": False,
    "imageGCHighThresholdPercent": 100,
    "localStorageCapacityIsolation": False,
    "makeIPTablesUtilChains": False,
    "maxOpenFiles": 10_000,
    "oomScoreAdj": 0,
    "resolvConf": "",
    "volumePluginDir": "/var/lib/plugins",
}


class Node(Daemon):
    """The node with this number, from 1 to 4, on the bridge `lan` of the caller's network namespace."""

    def __init__(self, number: int, control_plane: ControlPlane, parent: Path) -> None:
        self.name = f"node{number}"
        super().__init__(self.name, parent)
        self.address = f"192.0.2.{10 + number}"
        self.is_on = False
        self._number = number
        self._subnet = f"198.51.100.{64 * (number - 1)}/26"
        self._control_plane = control_plane
        self._cgroups = {controller: path / f"{PREFIX}{os.getpid()}-{self.name}" for controller, path in own_cgroups().items()}

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.kill()
        self._remove_cgroups()
        super().__exit__(kind, error, trace)

    def install(self, store: Path) -> None:
        """Write the configuration, and copy the images. Their files never change, so hard links suffice except for the databases."""
        for name in ("lib", "logs", "cni"):
            (self.directory / name).mkdir()
        run("cp", "--archive", "--link", store, self.directory / "containerd")
        for database in store.glob("*/*.db"):
            run("cp", "--remove-destination", database, self.directory / "containerd" / database.relative_to(store))
        addresses = {"type": "host-local", "subnet": self._subnet, "routes": [{"dst": "0.0.0.0/0"}]}
        network = {"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "ptp", "ipam": addresses}]}
        plugins = self._control_plane.programs.parent / "lib/cni"
        (self.directory / "cni/pods.conflist").write_text(json.dumps(network))
        (self.directory / "containerd.toml").write_text(CONTAINERD.format(directory=self.directory, plugins=plugins))
        (self.directory / "kubelet.json").write_text(json.dumps(KUBELET))
        (self.directory / "kubeconfig").write_text(self._control_plane.admin_config.read_text())
        run("ip", "route", "add", self._subnet, "via", self.address)

    def power_on(self) -> None:
        for cgroup in self._cgroups.values():
            cgroup.mkdir()
            for file in (cgroup / "cpuset.cpus", cgroup / "cpuset.mems"):
                if file.exists():
                    file.write_text((cgroup.parent / file.name).read_text())
            if (cgroup / "cpu.shares").exists():
                (cgroup / "cpu.shares").write_text(str(CPU_SHARES))
        join = "".join(f"echo 0 > '{cgroup}/cgroup.procs'; " for cgroup in self._cgroups.values())
        path = f"PATH={self._control_plane.programs}:{os.environ['PATH']}"
        isolate = ("env", "-i", path, "unshare", "-Cimnupf", "--mount-proc", "--kill-child")
        arguments = (self.directory, self.name, self.address, ADDRESS, self._subnet, PODS, *self._cgroups)
        self.run("sh", "-ec", f'{join} exec "$@"', "-", *isolate, "bash", Path(__file__).with_name("boot.sh"), *arguments)
        own_network = Path("/proc/thread-self/ns/net").readlink()
        eventually(lambda: Path(f"/proc/{self.pid}/ns/net").readlink() != own_network, what=f"{self.name} has its namespaces")
        peer = ("name", "eth0", "address", f"02:00:00:00:01:0{self._number}", "netns", str(self.pid))
        run("ip", "link", "add", self.name, "up", "master", "lan", "type", "veth", "peer", *peer)
        self.is_on = True

    def power_off(self) -> None:
        """Cut the link first, so that no connection is closed. Unlike a real power cut, this keeps the writes that were not flushed."""
        run("ip", "link", "delete", self.name)
        self.kill()
        self._remove_cgroups()
        self.is_on = False

    def _remove_cgroups(self) -> None:
        eventually(lambda: all(map(_remove_cgroup, self._cgroups.values())), what=f"all processes of {self.name} have exited")


def own_cgroups() -> dict[str, Path]:
    """Return this process's cgroup for each version 1 controller."""
    entries = (line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines())
    return {name: CGROUPS / name / path.lstrip("/") for _, name, path in entries if name and "=" not in name}


def remove_leftovers(parent: Path) -> None:
    """Remove the cgroups of killed tests, and their directories in `parent`."""

    def is_stale(path: Path) -> bool:
        return not Path("/proc", path.name.removeprefix(PREFIX).split("-")[0]).exists()

    for controller in own_cgroups():
        for cgroup in filter(is_stale, list((CGROUPS / controller).rglob(f"{PREFIX}*"))):
            _remove_cgroup(cgroup)
    for directory in filter(is_stale, parent.glob(f"{PREFIX}*")):
        shutil.rmtree(directory, ignore_errors=True)


def _remove_cgroup(cgroup: Path) -> bool:
    for directory, _, _ in os.walk(cgroup, topdown=False):
        with contextlib.suppress(OSError):
            Path(directory).rmdir()
    return not cgroup.exists()
