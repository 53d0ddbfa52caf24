"""Installs the manual's groups on Debian hosts with mutual TLS on every connection, and examines what their servers accept."""

import json
import re
import shlex
import subprocess
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import trustme
import yaml
from cryptography import x509

from tests.lab.installation.debian.group import HEALTHY, THREE_HOSTS, install_etcd
from tests.lab.installation.debian.hosts import HERE, DebianHosts, debian_hosts
from tests.lab.installation.debian.manual import manual_script

REDIS_HOSTS = {"redis1": 11, "redis2": 12, "redis3": 13}
CA, CERT, KEY = (f"/etc/ssl/quorate/{name}.pem" for name in ("ca", "cert", "key"))
FILES = {"ca": CA, "cert": CERT, "key": KEY}
REDIS_CLI = f"redis-cli --tls --cacert {CA} --cert {CERT} --key {KEY}"
APPLICATION = "application"
"""The directory with the files of a client."""


def issue(ca: trustme.CA, directory: Path, numbers: Mapping[str, int]) -> dict[str, int]:
    """Write cert.pem and key.pem into a directory for each host and the application. Return the serial numbers."""
    serials = {}
    for name, number in {**numbers, APPLICATION: 50}.items():
        issued = ca.issue_cert(f"192.0.2.{number}", "192.0.2.100", "127.0.0.1")
        (directory / name).mkdir(exist_ok=True)
        issued.cert_chain_pems[0].write_to_path(directory / name / "cert.pem")
        issued.private_key_pem.write_to_path(directory / name / "key.pem")
        serials[name] = x509.load_pem_x509_certificate(issued.cert_chain_pems[0].bytes()).serial_number
    return serials


def trust(directory: Path, *cas: trustme.CA) -> None:
    """Write ca.pem for the hosts and for the application."""
    for file in (directory / "ca.pem", directory / APPLICATION / "ca.pem"):
        file.write_bytes(b"".join(ca.cert_pem.bytes() for ca in cas))


def served_serial(hosts: DebianHosts, name: str, port: int, ca: Path, identity: Path | None = None) -> int | None:
    """Return the serial number that a client sees who trusts only `ca`, or None if either side refuses the other."""
    command = ["openssl", "s_client", "-connect", f"{hosts.hosts[name].address}:{port}", "-CAfile", str(ca), "-verify_return_error"]
    command += ["-tls1_2"]  # with TLS 1.3, the handshake ends before the server has verified the client
    command += ["-starttls", "postgres"] if port == 5432 else []
    command += [] if identity is None else ["-cert", str(identity / "cert.pem"), "-key", str(identity / "key.pem")]
    result: subprocess.CompletedProcess[str] = hosts.hosts["client"].run(command)
    return None if result.returncode else x509.load_pem_x509_certificate(result.stdout.encode()).serial_number


@contextmanager
def postgres_on_consul(package: Path, tree: Path, directory: Path) -> Iterator[DebianHosts]:
    """Install "Three hosts" with the certificates in `directory`. pg1 is the primary."""
    until_start = manual_script("Three hosts").rpartition("for host in")[0]

    def add_tls(document: dict[str, Any]) -> None:
        document["groups"]["pg-main"]["postgres"]["tls"] = FILES

    with debian_hosts(THREE_HOSTS, tree) as hosts:
        _install_certificates(hosts, directory)
        hosts.run_on("edge1", "pg_dropcluster --stop 15 main")
        for name in ("pg1", "pg2"):
            _append(hosts, name, "/etc/postgresql/15/main/conf.d/tls.conf", *(f"ssl_{key}_file = '{file}'" for key, file in FILES.items()))
        hosts.shell(until_start, package.parent)
        for name in THREE_HOSTS:
            hosts.run_on(name, "cp /etc/quorate/consul.hcl /etc/consul.d; systemctl enable --now --no-block consul")
        _start_agents(hosts, add_tls)
        yield hosts


@contextmanager
def redis_on_etcd(package: Path, tree: Path, directory: Path) -> Iterator[DebianHosts]:
    """Install "Redis" with the certificates in `directory`, and etcd as the coordinator. The password is `secret`."""
    until_start = manual_script("Redis").rpartition("for host in")[0]
    redis_settings = ("port 0", "tls-port 6379", "tls-replication yes", f"tls-ca-cert-file {CA}", f"tls-cert-file {CERT}")
    etcd_settings = ("CLIENT_CERT_AUTH=true", f"TRUSTED_CA_FILE={CA}", f"CERT_FILE={CERT}", f"KEY_FILE={KEY}")

    def add_tls(document: dict[str, Any]) -> None:
        etcd = document["coordination"]["etcd"]
        etcd |= FILES
        document["groups"]["redis-main"]["redis"]["tls"] = FILES

    with debian_hosts(REDIS_HOSTS, tree) as hosts:
        _install_certificates(hosts, directory)
        for name in REDIS_HOSTS:
            install_etcd(hosts, name)
            hosts.shell(f"scp {package} {name}:/tmp/quorate.deb; scp {HERE / 'before.sh'} {name}:/tmp/before.sh")
            hosts.run_on(name, "dpkg -i /tmp/quorate.deb && sh /tmp/before.sh redis && gpasswd -M redis,etcd ssl-cert")
        hosts.shell(until_start.replace("init --yes", "init --yes --etcd-config /etc/quorate/etcd"))
        for name in REDIS_HOSTS:
            _append(hosts, name, "/etc/redis/redis.conf", *redis_settings, f"tls-key-file {KEY}")
            hosts.run_on(name, f"grep -v coordinator- /etc/quorate/etcd/{name}.env > /etc/default/etcd")
            _append(hosts, name, "/etc/default/etcd", *(f"ETCD_{side}{line}" for side in ("", "PEER_") for line in etcd_settings))
            hosts.run_on(name, "systemctl restart --no-block etcd")
        for name in REDIS_HOSTS:
            hosts.retry_on(name, f"etcdctl --endpoints https://127.0.0.1:2379 --cacert {CA} --cert {CERT} --key {KEY} endpoint health")
        _start_agents(hosts, add_tls)
        yield hosts


def _install_certificates(hosts: DebianHosts, directory: Path) -> None:
    for name in hosts.full_names:
        hosts.run_on(name, "mkdir /etc/ssl/quorate")
        hosts.shell(f"scp ca.pem {name}:{CA} && scp {name}/cert.pem {name}:{CERT} && scp {name}/key.pem {name}:{KEY}", directory)
        hosts.run_on(name, f"chgrp ssl-cert {KEY} && chmod 640 {KEY}")


def _append(hosts: DebianHosts, name: str, file: str, *lines: str) -> None:
    hosts.run_on(name, f"printf '%s\\n' {shlex.join(lines)} >> {file}")


def _start_agents(hosts: DebianHosts, add_tls: Callable[[dict[str, Any]], None]) -> None:
    names = hosts.running()
    document = yaml.safe_load(re.sub(r"\bon:", "'on':", hosts.run_on(names[0], "cat /etc/quorate/quorate.yaml")))
    document["api"]["tls"] = {"cert": CERT, "key": KEY, "client_ca": CA}
    add_tls(document)
    for name in names:
        hosts.run_on(name, f"printf %s {shlex.quote(json.dumps(document))} > /etc/quorate/quorate.yaml")
        hosts.run_on(name, "systemctl enable --now --no-block quorate-watchdog quorate-agent")
    hosts.retry_on(names[0], HEALTHY)
