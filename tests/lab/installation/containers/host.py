"""A lab host with a Docker Engine and substitutes for the public images. It has no network access, so the images are built locally.

The Dockerfile beside this file lists their differences. For redis:7, tests use the bare tree, which runs Debian's Redis as root. The real
image runs it as the user redis in the volume /data, with protected mode off (docker-library/redis, 7.2/debian).
"""

import os
import shlex
import shutil
import signal
import subprocess
import tarfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.install.conda import install_for_all_users
from tests.lab.network import ROOT, Host, Network
from tests.lab.priority import container_cgroup, high_cpu_share
from tests.plugins.left_out import require_part
from tests.polling import eventually
from tests.servers.docker import LIBRARY

COMMAND_TIMEOUT_S = 600
SERVERS = ("Consul", "HAProxy", "Prometheus", "Alertmanager")
IMAGES = {"PYTHON_IMAGE": "python", "POSTGRES_IMAGE": "postgres:15", **{f"{name.upper()}_IMAGE": "servers" for name in SERVERS}}
EXCLUDED_PATHS = (
    "./opt/python/include",
    "./opt/python/share",
    "./usr/share/doc",
    "./usr/share/locale",
    "./usr/share/man",
    "./var/lib/postgresql/15",
    "*/libLLVM*",
    "*/libz3*",
    "*/llvmjit*",
)


@dataclass(frozen=True)
class DockerHost:
    host: Host
    config_dir: Path
    """The configuration directory of the Docker CLI, which has Compose as a plugin."""

    def wrap_command(self, *command: str) -> list[str]:
        """Return the command line that runs `command` on this host, in the checkout."""
        variables = IMAGES | {"DOCKER_CONFIG": self.config_dir, "DOCKER_BUILDKIT": 0, "PATH": "/usr/local/bin:/usr/sbin:/usr/bin"}
        return self.host.enter(["env", "-i", "-C", str(ROOT), *(f"{name}={value}" for name, value in variables.items()), *command])

    def try_shell(self, script: str) -> subprocess.CompletedProcess[str]:
        command = self.wrap_command("bash", "-eo", "pipefail", "-c", script)
        return subprocess.run(command, check=False, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=COMMAND_TIMEOUT_S)

    def shell(self, script: str) -> str:
        result = self.try_shell(script)
        assert result.returncode == 0, f"{script}\n{result.stdout}{result.stderr}"
        return result.stdout.strip()

    def start_docker(self) -> None:
        self.shell("[ -e /run/own ] || { mount -t tmpfs none /run; touch /run/own; }")  # once after each boot
        networks = ("--bip=198.51.100.1/24", "--default-address-pool=base=203.0.113.0/24,size=27")
        options = (f"--data-root={self.config_dir}/data", *networks, f"--cgroup-parent={container_cgroup()}")
        self.host.start_unit("docker", [str(require_part("Docker")), *options], self.config_dir / "docker.log")
        eventually(lambda: self.try_shell("docker ps").returncode == 0, COMMAND_TIMEOUT_S, "Docker responds")

    def restart_docker(self) -> None:
        pid = self.shell("cat /run/docker.pid")
        self.host.signal("docker", signal.SIGTERM)
        retry_until_output(self, f'[ "$(cat /run/docker.pid)" != {pid} ] && docker ps')

    def build_image(self, name: str, file: Path, *lines: str, base: str = "debian-tree") -> None:
        """Build an image that has this file in its root directory."""
        context = self.config_dir / f"context-{file.name}"
        context.mkdir(exist_ok=True)
        shutil.copy(file, context)
        (context / "Dockerfile").write_text("\n".join((f"FROM {base}", f"COPY {file.name} /", *lines)))
        self.shell(f"docker build -q -t {name} {context}")


def retry_until_output(docker: DockerHost, script: str) -> str:
    """Repeat the script until it succeeds and prints something, and return that output."""

    def try_once() -> str:
        result = docker.try_shell(script)
        if result.returncode == 0 and result.stdout.strip():
            return result.stdout.strip()
        time.sleep(1)
        return ""

    return eventually(try_once, 240, script)


@contextmanager
def docker_host(*, in_memory: bool = False) -> Iterator[DockerHost]:
    with high_cpu_share(), Network() as network, docker_engine(network, "docker", 2, in_memory=in_memory) as docker:
        docker.host.namespaces.ip("addr flush dev eth0")  # the containers' network has these addresses
        make_images(docker)
        yield docker


@contextmanager
def docker_engine(network: Network, name: str, number: int, *, in_memory: bool = False) -> Iterator[DockerHost]:
    """Add a host with a Docker Engine that has no images. With `in_memory`, its disk can be resized, and survives no reboot."""
    host = network.add(name, number)
    directory = network.directory / f"{name}-cli"
    (directory / "cli-plugins").mkdir(parents=True)
    (directory / "cli-plugins" / "docker-compose").symlink_to(require_part("Compose"))
    docker = DockerHost(host, directory)
    if in_memory:
        docker.shell(f"mkdir {directory}/data; mount -t tmpfs none {directory}/data")
    try:
        docker.start_docker()
        yield docker
    finally:
        if host.is_up:
            docker.try_shell("docker swarm leave --force")
            docker.try_shell("docker ps -aq | xargs -r docker rm -f")  # otherwise the containers' cgroups would remain
            host.stop_unit("docker", signal.SIGTERM)


def make_images(docker: DockerHost) -> None:
    archive = docker.config_dir / "tree.tar"
    tree = require_part("Debian tree")
    docker.shell(shlex.join(("tar", *(f"--exclude={pattern}" for pattern in EXCLUDED_PATHS), "-C", str(tree), "-cf", str(archive), ".")))
    with tarfile.open(archive, "a", dereference=True) as tar:
        tar.add(require_part("wheels"), "wheels")
        for name in (*SERVERS, "etcd"):
            tar.add(require_part(name), f"usr/local/bin/{name.lower()}")
        tar.add("/usr/share/prometheus/alertmanager")  # Debian's Alertmanager keeps its templates there
        programs = {"redis-server": require_part("Redis"), "curl": Path(docker.shell("command -v curl"))}
        for name, program in programs.items():
            tar.add(program, f"usr/local/bin/{name}")
        # ldd finds the libraries of an unpacked program only by its real path.
        real_paths = " ".join(str(program.resolve()) for program in (require_part("HAProxy"), *programs.values()))
        for library in set(LIBRARY.findall(docker.shell(f"ldd {real_paths}"))):
            if not (tree / library.lstrip("/")).exists():
                tar.add(library, f"usr/lib/{Path(library).name}")
    docker.shell(f"docker import {archive} debian-tree; rm {archive}")
    context = docker.config_dir / "substitutes"
    context.mkdir()
    shutil.copy(Path(__file__).with_name("Dockerfile"), context)
    shutil.copy(os.environ.get("POSTGRES_ENTRY_POINT") or Path(__file__).with_name("postgres-entrypoint"), context / "docker-entrypoint.sh")
    for name in ("servers", "python", "postgres-base", "postgres:15"):
        docker.shell(f"docker build -q --target {name.partition(':')[0]} -t {name} {context}")


def make_postgres_image(docker: DockerHost, version: int) -> str:
    """Build the substitute for the image of the oldest or the newest Postgres, and return its name. From 18 on, its paths differ."""
    require_part(f"PostgreSQL {version}")
    prefix = install_for_all_users(f"postgresql={version}")
    data_dir, volume = (
        (f"/var/lib/postgresql/{version}/docker", "/var/lib/postgresql") if version >= 18 else ("/var/lib/postgresql/data",) * 2
    )
    archive = docker.config_dir / f"postgres-{version}.tar"
    docker.shell(f"tar -cf {archive} -C / {prefix.relative_to('/')}")
    settings = "listen_addresses = '*'\\nunix_socket_directories = '/var/run/postgresql'"
    lines = (
        f"RUN tar -xf /{archive.name} && rm /{archive.name} /usr/bin/psql /usr/bin/pg_* /usr/bin/createdb",
        f'RUN echo "{settings}" >> {prefix}/share/postgresql.conf.sample && install -d -o postgres -g postgres -m 1777 {volume}',
        "RUN ln -s /run/postgresql/.s.PGSQL.5432 /tmp/",  # where this build's libpq looks
        f"ENV PG_MAJOR={version} PGDATA={data_dir} PATH=/usr/local/bin:/usr/sbin:/usr/bin:{prefix}/bin",
        f"VOLUME {volume}",
    )
    docker.build_image(f"postgres:{version}", archive, *lines, base="postgres-base")
    return f"postgres:{version}"
