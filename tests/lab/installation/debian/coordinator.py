"""Tests whom the coordinator on Debian hosts admits, and gives it the files of release 0.6.0."""

import shlex

from tests.lab.installation.debian.hosts import DebianHosts

PORTS = {"consul": (8501, 8300), "etcd": (2379, 2380)}
"""For clients, and for the other servers."""
OWN_CERTIFICATE = "/etc/quorate/coordinator-client.pem"
HANDSHAKE = """
import socket, ssl, sys
context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
context.check_hostname = False
context.verify_mode = ssl.CERT_NONE
context.maximum_version = ssl.TLSVersion.TLSv1_2  # with TLS 1.3, the handshake ends before the server has verified the client
if sys.argv[3]:
    context.load_cert_chain(sys.argv[3])
connection = socket.create_connection((sys.argv[1], int(sys.argv[2])), 20)
if sys.argv[2] == "8300":
    connection.sendall(b"\\x03")  # Consul's request for TLS
try:
    context.wrap_socket(connection)
    print("admitted")
except (ssl.SSLError, ConnectionError):
    print("refused")
"""


def handshakes(hosts: DebianHosts, coordinator: str, certificate: str) -> set[str]:
    """Connect from the witness to both ports of each server, with a certificate that is on the witness, or with none."""
    addresses = [hosts.hosts[name].address for name in hosts.running()]
    calls = (("python3", "-c", HANDSHAKE, address, str(port), certificate) for address in addresses for port in PORTS[coordinator])
    return set(hosts.run_on("edge1", " && ".join(map(shlex.join, calls))).split())


def assert_admits_no_stranger(hosts: DebianHosts, coordinator: str) -> None:
    hosts.run_on("edge1", "mkdir -p /tmp/other && quorate coordinator credentials --directory /tmp/other")
    certificates = (OWN_CERTIFICATE, "", "/tmp/other/coordinator-client.pem")
    assert [handshakes(hosts, coordinator, certificate) for certificate in certificates] == [{"admitted"}, {"refused"}, {"refused"}]
    for name in hosts.running():
        hosts.run_on(name, "! etcdctl --command-timeout=1s put key 1" if coordinator == "etcd" else "! consul kv put key 1")
        keys = "grep -rlE 'PRIVATE KEY|^encrypt' /etc/quorate /etc/etcd /etc/consul.d /etc/default 2> /dev/null"
        assert hosts.run_on(name, f"runuser -u nobody -- {keys} || true") == ""
        if coordinator == "consul":
            assert hosts.run_on(name, "quorate coordinator run consul info | grep -w encrypted | sort -u") == "encrypted = true"
