"""Upgrades the hosts of a group from Debian 12 to 13 with their real packages, as docs/maintenance.md says, under a write load."""

import hashlib
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.lab.installation.debian.group import THREE_HOSTS, findings, leader, three_hosts
from tests.lab.installation.debian.hosts import DebianHosts
from tests.lab.installation.debian.load import WriteLoad, write_load
from tests.lab.installation.debian.manual import manual_script
from tests.plugins.left_out import require_part
from tests.polling import eventually

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(1800), pytest.mark.usefixtures("namespaces")]
PAGE = "maintenance.md"


def offer_debian_13(hosts: DebianHosts) -> None:
    """Give the hosts a repository in which only the release's name has to be changed."""
    repository = shutil.copytree(require_part("Debian 13 packages"), hosts.shared_dir / "trixie")
    index = ""
    for number, original in enumerate(sorted(repository.glob("*.deb"))):
        file = original.rename(repository / f"{number}.deb")  # apt would decode the %3a of an epoch
        control = subprocess.run(["/usr/bin/dpkg-deb", "--field", file], check=True, capture_output=True, text=True).stdout
        digest = hashlib.sha256(file.read_bytes()).hexdigest()
        index += f"{control.strip()}\nFilename: {file.name}\nSize: {file.stat().st_size}\nSHA256: {digest}\n\n"
    (repository / "Packages").write_text(index)
    for name in THREE_HOSTS:
        hosts.run_on(
            name, "echo 'deb [trusted=yes] file:/mnt/bookworm ./' > /etc/apt/sources.list; mkdir -p /var/cache/apt/archives/partial"
        )


def upgrade(load: WriteLoad, name: str) -> None:
    hosts = load.hosts
    with load.during(f"upgrade of {name}"):
        hosts.shell(manual_script("Upgrade Debian 12 to 13", PAGE).replace("edge1", name), timeout_s=900)
        hosts.reboot(name)
        hosts.retry_on(name, "systemctl is-active quorate-agent && quorate coordinator run etcdctl endpoint health")
    assert hosts.run_on(name, '. /etc/os-release; echo "$VERSION_ID"; ls /etc/postgresql').split() == ["13", "15"]


def test_the_group_moves_to_debian_13_with_its_indexes(package: Path, tmp_path: Path) -> None:
    locale = "echo 'en_US.UTF-8 UTF-8' >> /etc/locale.gen && locale-gen"
    with three_hosts(package, require_part("Debian 12"), "etcd", locale) as hosts, write_load(hosts, tmp_path) as load:
        hosts.sql("pg2", "CREATE DATABASE shop TEMPLATE template0 ENCODING UTF8 LOCALE 'en_US.UTF-8'")
        in_shop = "cd /; runuser -u postgres -- psql -qAt shop -c"
        hosts.run_on("pg2", f"{in_shop} 'CREATE TABLE customers (name text PRIMARY KEY)'")
        index_file = f"{in_shop} \"SELECT pg_relation_filenode('customers_pkey')\""
        before = hosts.run_on("pg2", index_file)
        offer_debian_13(hosts)
        upgrade(load, "edge1")
        upgrade(load, "pg1")
        eventually(lambda: any(line.startswith("postgres_collations is failed on pg1") for line in findings(hosts, "pg1")))
        with load.during("Move the primary to Debian 13"):
            hosts.shell(manual_script("Move the primary to Debian 13", PAGE).replace("new_primary=pg2", "new_primary=pg1"))
        upgrade(load, "pg2")
        load.wait_until_ready()
        load.assert_no_row_is_lost()
        assert leader(hosts, "pg2") == "pg1"
        assert hosts.run_on("pg1", index_file) != before
