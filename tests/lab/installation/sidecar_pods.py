"""Three pods on lab hosts, without Docker or a kubelet. Their containers are units that run the scripts of config/container.

Unlike real containers, they see the host's programs and files, and have no probes, read-only root or seccomp profile.
tests/lab/kubernetes runs the manifests of config/kubernetes, which have those.
"""

import json
import shlex
import shutil
import signal
import stat
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from actions.ownership import set_path_owner
from tests.lab.network import ROOT, Network, tail
from tests.lab.servers.consul.consul import ServerPlan
from tests.plugins.left_out import require_part
from tests.polling import eventually

NAMES = ("pod-0", "pod-1", "pod-2")
GROUP = "main"
NOBODY = 65534
OPT = Path("/opt")
PYTHON_DIRECTORIES = (Path(sys.base_prefix), Path(sys.base_prefix).resolve(), Path(sys.prefix).resolve())
"""A virtual environment may name its interpreter by a path that leads through a symbolic link."""
DATABASE_PROGRAMS = ("postgres", "initdb", "pg_ctl", "pg_controldata", "pg_waldump", "pg_rewind", "pg_basebackup", "wind-down")


def as_user(uid: int) -> tuple[str, ...]:
    return ("setpriv", f"--reuid={uid}", f"--regid={uid}", "--clear-groups", "env", "-C", "/", "-i")


def _open_to_all_users(paths: Sequence[Path]) -> Iterator[str]:
    """Yield the commands that give one host its own /opt, and keep these directories reachable there and below a private one."""
    private = {path: parent for path in paths for parent in path.parents if parent == OPT or not parent.stat().st_mode & stat.S_IXOTH}
    for number, path in enumerate(private):
        yield f"mkdir /run/kept{number}; mount --bind {shlex.quote(str(path))} /run/kept{number}"
    yield from (f"mount -t tmpfs none {shlex.quote(str(parent))}" for parent in {OPT, *private.values()})
    for number, path in enumerate(private):
        yield f"mkdir -p {shlex.quote(str(path))}; mount --bind /run/kept{number} {shlex.quote(str(path))}"


class Pods:
    """The pods, and a Consul server on a host of its own. Each pod has its volume at /run/volume, and all share one quorate.yaml."""

    def __init__(self, network: Network, events: list[tuple[str, dict[str, Any]]], programs: Path) -> None:
        self.directory = network.directory
        self.config_file = self.directory / "quorate.yaml"
        self.hosts = {name: network.add(name, number) for number, name in enumerate(NAMES, start=11)}
        self._events = events
        self._programs = programs
        consul_host = network.add("consul", 21)
        self._consul = ServerPlan("consul", self.directory / "consul", require_part("Consul"), consul_host.address)
        (self.directory / "consul.json").write_text(json.dumps(self._consul.configuration()))
        command = [str(self._consul.binary), "agent", f"-config-file={self.directory}/consul.json"]
        consul_host.start_unit("consul", command, self.directory / "consul.log")
        self._image = self._build_image()
        for name in NAMES:
            self.volume(name).mkdir()
            set_path_owner(self.volume(name), NOBODY, NOBODY)
            self._mount(name)
        self.run(NAMES[0], "quorate-container", "secrets", "/run/volume")
        self.secrets = self.volume(NAMES[0])

    def _mount(self, name: str) -> None:
        commands = [
            "umask 022; mount -t tmpfs none /run; mkdir /run/volume; install -d -m 777 /run/postgresql /run/quorate",
            f"mount --bind {self.volume(name)} /run/volume",
            *_open_to_all_users([*PYTHON_DIRECTORIES, ROOT, self._programs.parent]),
            f"mkdir -p /opt/quorate; mount --bind {self._image}/quorate /opt/quorate",
        ]
        result = self.hosts[name].run(["sh", "-ec", "\n".join(commands)])
        assert result.returncode == 0, result.stderr

    def recreate(self, name: str) -> None:
        """Replace the pod with one that has no container. Only its volume is kept."""
        self.hosts[name].crash()
        self.hosts[name].boot()
        self._mount(name)

    def _build_image(self) -> Path:
        image = self.directory / "image"
        scripts = shutil.copytree(ROOT / "config/container", image / "quorate/bin")
        (scripts / "quorate").write_text(f'#!/bin/sh\nPYTHONPATH={ROOT} exec {sys.executable} -m agent "$@"\n')
        (image / "quorate/database").mkdir()
        for program in DATABASE_PROGRAMS:
            (image / "quorate/database" / program).symlink_to("../bin/quorate-call")
        for path in (image, *image.rglob("*")):
            path.chmod(0o755)
        return image

    def volume(self, name: str) -> Path:
        return self.directory / f"{name}.volume"

    def configure(self, group: Mapping[str, object]) -> None:
        tree = {
            "state_dir": "/run/volume/state",
            "coordination": {"consul": {"url": self._consul.url}},
            "api": {"tokens_file": f"{self.secrets}/tokens.yaml", "peer_key_file": f"{self.secrets}/peer.key"},
            "nodes": {name: {"address": host.address, "api": f"{host.address}:8480"} for name, host in self.hosts.items()},
            "groups": {GROUP: {"members": {name: {} for name in NAMES}, "lease": {"ttl": "10s"}, **group}},
        }
        self.config_file.write_text(json.dumps(tree))
        self.config_file.chmod(0o644)

    def _in_container(self, name: str, command: Sequence[str], uid: int = NOBODY) -> list[str]:
        variables = {
            "PATH": f"/opt/quorate/bin:{self._programs}:/usr/bin:/bin",
            "HOME": "/run/volume",
            "PGDATA": "/run/volume/main",
            "QUORATE_NODE": name,
            "QUORATE_CONFIG": self.config_file,
            "QUORATE_CONFIG_FALLBACK": "/run/volume/loaded.yaml",
        }
        return [*as_user(uid), *(f"{key}={value}" for key, value in variables.items()), *command]

    def run(self, name: str, *command: str) -> str:
        """Run a command as in one of the pod's containers, and return its output, or "" if it fails."""
        result = self.hosts[name].run(self._in_container(name, command))
        return result.stdout if result.returncode == 0 else ""

    def start(self, name: str, container: str, *command: str, is_isolated: bool = False) -> None:
        """Start a container. An isolated one has its own PID namespace and user."""
        arguments = self._in_container(name, command, NOBODY - is_isolated)
        if is_isolated:
            arguments = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc", *arguments]
        self._events[:] = [(pod, event) for pod, event in self._events if (pod, event.get("ended")) != (name, container)]
        self.hosts[name].start_unit(container, arguments, self.directory / f"{name}.{container}.log", restart=False)

    def terminate(self, name: str, container: str, *, is_isolated: bool = False) -> None:
        """Send SIGTERM to the container's first process."""
        if is_isolated:
            pid = [event["pid"] for pod, event in self._events if (pod, event.get("started")) == (name, container)][-1]
            assert self.hosts[name].run(["sh", "-c", f"kill $(pgrep -P {pid})"]).returncode == 0
        else:
            self.hosts[name].signal(container, signal.SIGTERM)

    def exit_code(self, name: str, container: str) -> int:
        """Wait until the container has exited."""
        codes = eventually(lambda: [event["status"] for pod, event in self._events if (pod, event.get("ended")) == (name, container)])
        return int(codes[-1])

    def get(self, name: str, path: str) -> Any:
        """Return a response of the pod's agent, or None if it does not answer."""
        login = f"Authorization: Bearer {(self.secrets / 'operator.token').read_text().strip()}"
        url = f"http://{self.hosts[name].address}:8480{path}"
        result = self.hosts[name].run(["curl", "-s", "--noproxy", "*", "-m", "10", "-H", login, url])
        return json.loads(result.stdout) if result.returncode == 0 else None

    def leader(self, among: Sequence[str] = NAMES) -> str:
        """Wait until one of these pods is the leader and could fail over, if there are others."""

        def find() -> str | None:
            for name in among:
                if (self.get(name, f"/groups/{GROUP}/leader") or {}).get("answer"):
                    group = self.get(name, "/api/v1/status")["groups"][0]
                    return name if group["failover_possible"] or len(among) < len(NAMES) else None
            return None

        return str(eventually(find, what=f"one of {among} leads"))

    def reason_of_election(self, name: str, previous: str) -> str:
        """Wait until the history has the change of leader from `previous` to `name`, and return its reason."""

        def reasons() -> list[str]:
            entries = self.get(name, f"/api/v1/history/{GROUP}")
            return [entry["reason"] for entry in entries if (entry["previous_leader"], entry["leader"]) == (previous, name)]

        return eventually(reasons)[-1]


@contextmanager
def running_pods(programs: Path = Path("/usr/bin")) -> Iterator[Pods]:
    """Provide pods without any container. `programs` is on their PATH. Their logs are printed at the end."""
    events: list[tuple[str, dict[str, Any]]] = []
    with Network(lambda host, event: events.append((host, event))) as network:
        try:
            yield Pods(network, events, programs)
        finally:
            for log in sorted(network.directory.glob("pod-*.log")):
                print(f"---- {log.name}\n{tail(log, 15)}")  # noqa: T201 - shown when the test has failed
