"""Follows docs/compose.md on a real Swarm of three hosts, each with a client that writes."""

import json
import os
import shutil
import signal
import time
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path

import pytest

from tests.lab.installation.containers.host import DockerHost, docker_engine, make_images, retry_until_output
from tests.lab.installation.debian.manual import manual_script
from tests.lab.network import ROOT, Network
from tests.lab.priority import high_cpu_share
from tests.polling import eventually

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(1800), pytest.mark.usefixtures("namespaces")]

NAMES = ("alpha", "beta", "gamma")
REGISTRY = "127.0.0.1:5000"
"""Swarm always tries to pull, so the images are named after a closed port."""
VARIABLES = f"export MEMBER_IMAGE={REGISTRY}/member:1 {{CONSUL,HAPROXY}}_IMAGE={REGISTRY}/servers UPDATE_DELAY=10s"
IN_MEMBER = "timeout 20 docker exec $(docker ps -qf name=pg_member | head -n 1)"
DEAD_HOST_LIMIT_S = 10
SWITCHOVER_LIMIT_S = 4


@dataclass
class Swarm:
    network: Network
    hosts: dict[str, DockerHost]
    directory: Path

    def on_any(self, script: str, without: str = "") -> str:
        return retry_until_output(next(docker for name, docker in self.hosts.items() if name != without), script)

    def primary(self) -> str:
        """Wait until the group is healthy, and return the host of its primary."""
        command = f"{IN_MEMBER} quorate status pg-main"
        status = json.loads(self.on_any(f"{command} --check > /dev/null; {command} --output json"))
        return status["leader"].removeprefix("pg-")

    def rows(self, table: str, host: str = "*") -> list[tuple[float, str, str]]:
        """Return the time, the timeline and the ID of each acknowledged row."""
        lines = (line.split() for file in self.directory.glob(f"out/{table}.{host}") for line in file.read_text().split("\n")[:-1])
        return sorted((float(wall_s), timeline, identity) for identity, wall_s, timeline in lines)

    def verify(self, event: str, since_wall_s: float, without: str = "", *, is_back: bool = False) -> float:
        """Wait until the clients write, and compare the rows. Return the longest time without a write of a client on another host."""
        if is_back:
            self.primary()
        now_wall_s = time.time()
        clients = [name for name in NAMES if name != without]
        awaited = NAMES if is_back else clients
        eventually(lambda: all(self.rows("orders", name)[-1:] > [(now_wall_s + 1,)] for name in awaited), 180, f"writes after {event}")
        acknowledged = {identity for _, _, identity in self.rows("orders")}
        login = f"-e PGPASSWORD=$(cat {self.directory}/secrets/admin.password) -e PGCONNECT_TIMEOUT=2"
        query = f"timeout 20 docker exec {login} $(docker ps -qf name=client) psql -h db -U postgres -Atc 'TABLE orders' shop"
        assert acknowledged <= set(self.on_any(query, without).split())
        timelines = [timeline for _, timeline, _ in self.rows("probes")]
        assert timelines == sorted(timelines), "a former primary has accepted a write after its successor"
        gaps_s = [later[0] - row[0] for name in clients for row, later in pairwise(self.rows("orders", name)) if later[0] > since_wall_s]
        print(f"{event}: {max(gaps_s):.1f} s without writes")  # noqa: T201
        return max(gaps_s)


def form_swarm(hosts: dict[str, DockerHost], archive: Path) -> None:
    first, *others = hosts.values()
    make_images(first)
    first.shell(f"docker build -q --build-arg PYTHON_IMAGE --build-arg BASE_IMAGE=postgres:15 -t {REGISTRY}/member:1 .")
    first.shell(f"printf 'FROM {REGISTRY}/member:1\\nENV RELEASE=2' | docker build -q -t {REGISTRY}/member:2 -")
    first.shell(f"docker tag servers {REGISTRY}/servers; docker save -o {archive} {REGISTRY}/{{member:1,member:2,servers}}")
    pool = "--default-addr-pool 203.0.113.128/25 --default-addr-pool-mask-length 27"
    first.shell(f"docker swarm init --advertise-addr {first.host.address} {pool}")
    for other in others:
        other.shell(f"docker load -i {archive}")
        other.shell(f"docker swarm join --token {first.shell('docker swarm join-token -q manager')} {first.host.address}:2377")


def has_ipsec(docker: DockerHost) -> bool:
    """Return whether the kernel has what Docker encrypts an overlay network with."""
    state = "src 192.0.2.201 dst 192.0.2.202 proto esp spi 1"
    add = f"ip xfrm state add {state} aead 'rfc4106(gcm(aes))' 0x{'00' * 20} 64"
    return docker.try_shell(f"{add} && ip xfrm state delete {state}").returncode == 0


@pytest.fixture
def swarm() -> Iterator[Swarm]:
    with high_cpu_share(), Network() as network, ExitStack() as engines:
        hosts = {name: engines.enter_context(docker_engine(network, name, number)) for number, name in enumerate(NAMES, 11)}
        form_swarm(hosts, network.directory / "images.tar")
        swarm = Swarm(network, hosts, shutil.copytree(ROOT / "config/examples/swarm-failover", network.directory / "stack"))
        if not has_ipsec(hosts[NAMES[0]]):
            stack = swarm.directory / "stack.yaml"
            stack.write_text(stack.read_text().replace('{encrypted: "true"}', "{}"))
        script = manual_script("Failover on three hosts", "compose.md")
        swarm.on_any(f"cd {swarm.directory}; {VARIABLES} HOSTS='{' '.join(NAMES)}'\n{script}")
        swarm.primary()
        create = "CREATE TABLE orders (id uuid); CREATE TABLE probes (id uuid)"
        retry_until_output(hosts[swarm.primary()], f"{IN_MEMBER} psql -U postgres -c '{create}' shop")
        (swarm.directory / "out").mkdir()
        shutil.copy(Path(__file__).with_name("containers") / "swarm_client.py", swarm.directory / "out")
        placement = "--mode global --network database --network pg_group --endpoint-mode dnsrr --env 'HOST={{.Node.Hostname}}'"
        files = f"--secret source=pg_admin.password,target=password --mount type=bind,src={swarm.directory}/out,dst=/out"
        program = f"--user root --no-healthcheck --stop-signal KILL --entrypoint python3 {REGISTRY}/member:1 /out/swarm_client.py"
        swarm.on_any(f"docker service create --detach --no-resolve-image --name client {placement} {files} {program}")
        yield swarm
        for docker in hosts.values():
            if docker.host.is_up:
                logs = "docker ps -a; docker ps -qf name=pg_ | xargs -n 1 docker logs --tail 60 2>&1 | grep -v INSERT | cut -c -300"
                print(docker.try_shell(f"{IN_MEMBER} quorate status || true; {logs}").stdout)  # noqa: T201 - shown after a failure


def test_no_row_is_lost_and_there_is_never_a_second_writer(swarm: Swarm) -> None:
    swarm.verify("the start", time.time())

    dead = swarm.hosts[swarm.primary()]
    since_wall_s = time.time()
    dead.host.crash()
    outage_s = swarm.verify("a dead host", since_wall_s, without=dead.host.name)
    assert outage_s <= DEAD_HOST_LIMIT_S or not os.environ.get("QUORATE_TIMED")
    since_wall_s = time.time()
    dead.host.boot()
    dead.start_docker()
    swarm.verify("its return", since_wall_s, without=dead.host.name, is_back=True)

    name = swarm.primary()
    since_wall_s = time.time()
    swarm.network.link(name, up=False)
    swarm.on_any(f"timeout 10 docker node inspect -f '{{{{.Status.State}}}}' {name} | grep -x down", without=name)
    swarm.verify("a host that is cut off", since_wall_s, without=name)
    since_wall_s = time.time()
    swarm.network.link(name, up=True)
    swarm.verify("its return", since_wall_s, without=name, is_back=True)

    manager = swarm.hosts[swarm.on_any("docker node ls --format '{{.ManagerStatus}} {{.Hostname}}' | sed -n 's/^Leader //p'")]
    since_wall_s = time.time()
    manager.host.stop_unit("docker", signal.SIGKILL)  # its containers keep running
    swarm.on_any(f"timeout 10 docker node inspect -f '{{{{.Status.State}}}}' {manager.host.name} | grep -x down", without=manager.host.name)
    swarm.verify("a lost manager", since_wall_s, without=manager.host.name)
    since_wall_s = time.time()
    manager.start_docker()
    swarm.verify("its return", since_wall_s, without=manager.host.name, is_back=True)

    since_wall_s = time.time()
    swarm.on_any(f"cd {swarm.directory}; {VARIABLES} MEMBER_IMAGE={REGISTRY}/member:2; docker stack deploy -c stack.yaml pg")
    for docker in swarm.hosts.values():
        assert retry_until_output(docker, f"{IN_MEMBER} printenv RELEASE") == "2"
    swarm.primary()
    assert swarm.verify("a new image", since_wall_s) <= SWITCHOVER_LIMIT_S or not os.environ.get("QUORATE_TIMED")

    since_wall_s = time.time()
    for docker in swarm.hosts.values():
        docker.host.crash()
    for docker in swarm.hosts.values():
        docker.host.boot()
        docker.start_docker()
    swarm.verify("a power cut of all hosts", since_wall_s)
