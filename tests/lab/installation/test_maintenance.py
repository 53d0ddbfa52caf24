"""Runs the procedures of docs/maintenance.md as written, on Debian hosts under write load."""

import re
import shutil
import sys
from collections.abc import Mapping
from pathlib import Path

import pytest
import trustme

from tests.lab.installation.debian import peer_request, tls
from tests.lab.installation.debian.group import HEALTHY, RUN, THREE_HOSTS, findings, install_etcd, leader, status, three_hosts
from tests.lab.installation.debian.hosts import DebianHosts
from tests.lab.installation.debian.load import WriteLoad, redis_load, write_load
from tests.lab.installation.debian.manual import manual_script
from tests.lab.network import ROOT
from tests.plugins.left_out import require_part
from tests.polling import eventually

PAGE = "maintenance.md"
API = 8480
ETCD = 2379
ETCD_PEERS = 2380
POSTGRES = 5432
REDIS = 6379
SERVERS = {"consul": f"{RUN} consul operator raft list-peers", "etcd": f"{RUN} etcdctl member list"}
SLOW_COPY = """cd /usr/lib/postgresql/15/bin; mv pg_basebackup real
printf '#!/bin/sh\\nexec %s/real --max-rate=200k "$@"\\n' "$PWD" > pg_basebackup; chmod +x pg_basebackup"""
"""The copy takes two minutes, as that of a larger database would."""

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(1800), pytest.mark.usefixtures("namespaces")]


@pytest.mark.parametrize("coordinator", ["consul", "etcd"])
def test_the_group_survives_the_next_host_failure_after_each_replacement(coordinator: str, package: Path, tmp_path: Path) -> None:
    new_address = new_host_script("Replace a dead host", coordinator)
    same_address = re.sub("host=pg2 .*", "host=pg1 old=192.0.2.11 new=192.0.2.11 members=pg2 witnesses=edge1", new_address)
    with three_hosts(package, require_part("Debian 12"), coordinator) as hosts, write_load(hosts, tmp_path) as load:
        assert hosts.try_shell(new_address, package.parent).returncode == 1, "pg2 is not a new host"
        lose_primary(load, "pg2", "pg1")
        eventually(lambda: any(line.startswith(f"{coordinator}_tolerance is failed") for line in findings(hosts, "pg1")))
        for script, name, number, primary in ((new_address, "pg2", 22, "pg1"), (same_address, "pg1", 11, "pg2")):
            hosts.replace(name, number)
            if coordinator == "etcd":
                install_etcd(hosts, name)
            with load.procedure(f"{coordinator}, {name} at 192.0.2.{number}"):
                hosts.shell(script, package.parent)
            assert server_addresses(hosts, coordinator) == ["192.0.2.11", "192.0.2.13", "192.0.2.22"]
            lose_primary(load, primary, name)


def new_host_script(heading: str, coordinator: str) -> str:
    seat = {"consul": "Its seat in Consul", "etcd": "Its seat in etcd"}[coordinator]
    return "".join(manual_script(part, PAGE) for part in (heading, "Set up the new host", seat))


@pytest.mark.parametrize("coordinator", ["consul", "etcd"])
def test_members_and_secrets_change_without_a_page(coordinator: str, package: Path, tmp_path: Path) -> None:
    with three_hosts(package, require_part("Debian 12"), coordinator) as hosts, write_load(hosts, tmp_path) as load:
        earlier = len(hosts.pager.notifications())
        old_password = hosts.run_on("pg1", "cat /etc/quorate/monitor.password")
        load.run_procedure("Rotate the Postgres passwords")
        login = f"ssh pg1 PGPASSWORD={old_password} psql -h 192.0.2.12 -U quorate postgres -l"
        assert hosts.try_shell(login).returncode == 2
        assert [
            sent.text for sent in hosts.pager.notifications()[earlier:] if any(notice.endswith("began") for notice in sent.notices)
        ] == []

        hosts.add("pg3", 14)
        if coordinator == "etcd":
            install_etcd(hosts, "pg3")
        hosts.run_on("pg3", SLOW_COPY)
        with load.procedure("Add a member"):
            hosts.shell(new_host_script("Add a member", coordinator), package.parent)
        assert {"pg3-pg-main-alive", "pg3-pg-main-deep", "pg3-pg-main-disk"} <= {check.name for check in status(hosts, "pg3").checks}

        with load.procedure("Remove a member"):
            hosts.shell(manual_script("Remove a member", PAGE))
            hosts.power_off("pg2")
        assert server_addresses(hosts, coordinator) == ["192.0.2.11", "192.0.2.13", "192.0.2.14"]
        assert hosts.sql("pg1", "SELECT count(*) FROM pg_hba_file_rules WHERE address = '192.0.2.12'") == "0"

        with load.procedure("Change a host's address", max_pause_s=5.0):
            hosts.run_on("pg1", "quorate status | grep 'primary: pg3' || quorate switchover pg-main --to pg3 --yes")
            hosts.run_on("pg1", "systemctl stop quorate.target && pg_ctlcluster 15 main stop")
            hosts.run_on("pg1", "ip address del 192.0.2.11/24 dev eth0; ip address add 192.0.2.21/24 dev eth0")
            hosts.shell(manual_script("Change a host's address", PAGE).replace("pg2", "pg3"))
        assert server_addresses(hosts, coordinator) == ["192.0.2.13", "192.0.2.14", "192.0.2.21"]

        lose_primary(load, "pg3", "pg1")


def lose_primary(load: WriteLoad, primary: str, successor: str) -> None:
    with load.hosts.pager.outage("the primary's host dies"), load.during(f"loss of {primary}"):
        load.hosts.hosts[primary].crash()
        load.hosts.retry_on("edge1", f"quorate status | grep 'primary: {successor}'")
    load.assert_no_row_is_lost()


def server_addresses(hosts: DebianHosts, coordinator: str) -> list[str]:
    return sorted(re.findall(r"([\d.]+):(?:8300|2380)", hosts.run_on("edge1", SERVERS[coordinator])))


def test_certificates_and_the_peer_key_are_replaced_for_postgres_and_consul(package: Path, tmp_path: Path) -> None:
    ca = first_ca(tmp_path, THREE_HOSTS)
    with tls.postgres_on_consul(package, require_part("Debian 12"), tmp_path) as hosts, write_load(hosts, tmp_path) as load:
        renew_and_replace_ca(load, "pg-main", ca, tmp_path, {"pg1": (API, POSTGRES), "pg2": (API, POSTGRES), "edge1": (API,)})
        rotate_peer_key(load, tmp_path)
        primary = leader(hosts, "edge1")
        with load.procedure("switchover with the new certificates"):
            hosts.run_on("pg1", "quorate switchover pg-main --yes")
        assert leader(hosts, "edge1") != primary


def test_certificates_and_the_password_are_replaced_for_redis_and_etcd(package: Path, tmp_path: Path) -> None:
    ca = first_ca(tmp_path, tls.REDIS_HOSTS)
    password_file = tmp_path / tls.APPLICATION / "password"
    password_file.touch(0o600)
    password_file.write_text("secret")
    with (
        tls.redis_on_etcd(package, require_part("Debian 12"), tmp_path) as hosts,
        redis_load(hosts, tmp_path, password_file, tmp_path / tls.APPLICATION) as load,
    ):
        renew_and_replace_ca(load, "redis-main", ca, tmp_path, dict.fromkeys(tls.REDIS_HOSTS, (API, REDIS, ETCD, ETCD_PEERS)))
        rotate_redis_password(load, tmp_path, password_file)


def first_ca(directory: Path, numbers: Mapping[str, int]) -> trustme.CA:
    ca = trustme.CA()
    tls.issue(ca, directory, numbers)
    tls.trust(directory, ca)
    return ca


def renew_and_replace_ca(load: WriteLoad, group: str, old: trustme.CA, directory: Path, ports: Mapping[str, tuple[int, ...]]) -> None:
    hosts = load.hosts
    numbers = {name: hosts.hosts[name].number for name in ports}
    application = directory / tls.APPLICATION
    renew, install_ca = (
        manual_script(heading, PAGE).replace("pg1 pg2 edge1", " ".join(ports)) for heading in ("Renew certificates", "Replace a CA")
    )

    def served(identity: Path) -> dict[str, set[int | None]]:
        return {name: {tls.served_serial(hosts, name, port, directory / "ca.pem", identity) for port in ports[name]} for name in ports}

    with load.procedure("Renew certificates", group=group):
        serials = tls.issue(old, directory, numbers)
        hosts.shell(renew, directory)
        assert served(application) == {name: {serials[name]} for name in ports}
    former_application = shutil.copytree(application, directory / "former")
    new = trustme.CA()
    premature = directory / "premature"
    premature.mkdir()
    tls.issue(new, premature, numbers)
    tls.trust(premature, new)
    assert [hosts.try_shell(script, premature).returncode for script in (renew, install_ca)] == [2, 2], "`openssl verify` refuses"
    assert served(application) == {name: {serials[name]} for name in ports}
    with load.procedure("Replace a CA", group=group):
        tls.trust(directory, old, new)
        hosts.shell(install_ca, directory)
        serials = tls.issue(new, directory, numbers)
        hosts.shell(renew, directory)
        tls.trust(directory, new)
        hosts.shell(install_ca, directory)
        assert served(application) == {name: {serials[name]} for name in ports}
        assert served(former_application) == {name: {None} for name in ports}


def rotate_peer_key(load: WriteLoad, directory: Path) -> None:
    def answers(key: str) -> set[int]:
        (directory / "peer.key").touch(0o600)
        (directory / "peer.key").write_text(key)
        command = ["env", "-C", str(ROOT), sys.executable, "-m", peer_request.__name__, str(directory / "peer.key")]
        requests = (("edge1", "pg1", "192.0.2.11:8480"), ("edge1", "pg2", "192.0.2.12:8480"), ("pg2", "edge1", "192.0.2.13:8480"))
        return {load.hosts.hosts["client"].run([*command, str(directory / tls.APPLICATION), *request]).returncode for request in requests}

    old = load.hosts.run_on("pg1", "cat /etc/quorate/peer.key")
    assert answers(old) == {0}
    with load.procedure("Rotate the peer key"):
        load.hosts.shell(manual_script("Rotate the peer key", PAGE))
        assert answers(old) == {peer_request.REFUSED}
    assert answers(load.hosts.run_on("pg1", "cat /etc/quorate/peer.key")) == {0}


def rotate_redis_password(load: WriteLoad, directory: Path, password_file: Path) -> None:
    hosts = load.hosts
    add, remove = (
        manual_script(heading, PAGE).replace("redis-cli", tls.REDIS_CLI) for heading in ("Add the new password", "Remove the old password")
    )

    def replies(password: str) -> set[str]:
        return {hosts.run_on(name, f"{tls.REDIS_CLI} auth {password}").split()[0] for name in tls.REDIS_HOSTS}

    hosts.shell(add.replace(" && $redis config rewrite", ""), directory)
    unsaved = (directory / "redis.password").read_text().strip()
    eventually(lambda: sum(line.startswith("redis_saved_passwords is failed") for line in findings(hosts, "redis1")) == 3)
    assert hosts.try_shell(f"ssh redis1 {HEALTHY}").returncode == 1
    primary = leader(hosts, "redis1", "redis-main")
    with load.procedure("Rotate the Redis password", group="redis-main"):
        hosts.shell(add, directory)
        new = (directory / "redis.password").read_text().strip()
        assert replies("secret") == replies(new) == {"OK"}
        password_file.write_text(new)
        hosts.shell(remove, directory)
    assert leader(hosts, "redis1", "redis-main") != primary
    assert (replies("secret"), replies(unsaved), replies(new)) == ({"WRONGPASS"}, {"WRONGPASS"}, {"OK"})
