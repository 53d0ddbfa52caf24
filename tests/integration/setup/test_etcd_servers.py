"""Real etcd servers start from the files of `quorate init`, and the written configuration can use them with the written user."""

import shlex
import sys
from pathlib import Path

import pytest

from agent.cli.main import run
from tests.features import require_hosts
from tests.lab.network import ROOT, Network
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually
from tests.unit.agent.setup.test_patroni import patroni_file

pytestmark = [pytest.mark.slow, pytest.mark.extended]

HOSTS = {"pg1": 11, "pg2": 12, "w": 13}
QUORATE = (sys.executable, "-m", "agent")
START = """
mount -t tmpfs none /var/lib
mount -t tmpfs none {files}/{name}.work
mkdir {files}/{name}.work/upper {files}/{name}.work/work
mount -t overlay -o lowerdir=/etc,upperdir={files}/{name}.work/upper,workdir={files}/{name}.work/work none /etc
echo etcd:x:0:0::/:/bin/false >> /etc/passwd
cp {files}/{name}.env /etc/default/etcd
{quorate} coordinator certificate etcd --directory {files}
set -a; . /etc/default/etcd; exec {program}
"""
WRITE_A_KEY = """
import asyncio, sys
from pathlib import Path
from agent.configuration.loader import load
from agent.coordination.etcd.client import EtcdConfig
from agent.coordination.etcd.coordinator import EtcdCoordinator
from agent.toolkit.clock import SystemClock

async def main():
    etcd = load(Path(sys.argv[1]), {}).coordination.etcd
    config = EtcdConfig(etcd.urls, etcd.prefix, etcd.user, password_file=etcd.password_file, tls=etcd.client_tls)
    coordinator = EtcdCoordinator(config, SystemClock())
    await coordinator.identity()
    await coordinator.close()

asyncio.run(main())
"""


@pytest.mark.parametrize("release", ["etcd", "etcd 3.5", "etcd 3.6"])
def test_servers_form_a_cluster_in_which_the_user_has_only_its_prefix(tmp_path: Path, release: str) -> None:
    require_hosts()
    program = require_part(release)
    require_part("etcd")  # for etcdctl
    (tmp_path / "patroni.yml").write_text(patroni_file())
    files = f"--from {tmp_path}/patroni.yml --output {tmp_path}/quorate.yaml --etcd-config {tmp_path} --etcd-policy {tmp_path}/user.sh"
    assert run(["init", "--yes", "--member", "pg2=192.0.2.12", "--witness", "w=192.0.2.13", *shlex.split(files)]) == 0
    with Network() as network:
        for name, number in HOSTS.items():
            (tmp_path / f"{name}.work").mkdir()
            script = START.format(files=tmp_path, name=name, quorate=shlex.join(QUORATE), program=program)
            network.add(name, number).start_unit(
                "etcd", ["env", "-C", str(ROOT), "unshare", "--mount", "sh", "-ec", script], tmp_path / f"{name}.log", restart=False
            )

        with_certificates = (*QUORATE, "coordinator", "run", "--config", f"{tmp_path}/quorate.yaml")

        def succeeds(*command: str) -> bool:
            return network.hosts["pg1"].run(["env", "-C", str(ROOT), *with_certificates, "env", *command], WAIT_LIMIT_S).returncode == 0

        eventually(lambda: succeeds("etcdctl", "endpoint", "health", "--cluster"), what="all three servers are healthy")
        assert succeeds("sh", "-ec", f"sh {tmp_path}/user.sh; etcdctl user add root:secret; etcdctl auth enable")
        assert succeeds("ETCDCTL_USER=root:secret", "sh", f"{tmp_path}/user.sh"), "the script can be repeated"
        network.hosts["pg1"].stop_unit("etcd")
        eventually(lambda: succeeds(sys.executable, "-c", WRITE_A_KEY, f"{tmp_path}/quorate.yaml"), what="the other servers accept a write")
        put = ("etcdctl", f"--user=quorate:{(tmp_path / 'etcd.password').read_text().strip()}", "put")
        prefix = (tmp_path / "coordinator.prefix").read_text().strip()
        assert [succeeds(*put, f"{key}/key", "1") for key in (prefix, "quorate", f"{prefix}2")] == [True, False, False]
