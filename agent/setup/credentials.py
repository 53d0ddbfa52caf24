"""The secret files with which a coordinator admits only its installation, and the files that its servers get from them.

Every host has the CA's key, so that the loss of none prevents adding another. It allows little that the client certificate beside it does
not. A server runs as a user who cannot read these files, and gets a certificate of its own in a directory of its own.
"""

from __future__ import annotations

import base64
import os
import pwd
import re
from collections.abc import Collection, Iterator
from pathlib import Path
from urllib.parse import urlsplit

from agent.configuration.loader import read_text
from agent.setup import variables
from agent.setup.atomic_files import make_public_directory, write_for_user
from agent.setup.certificates import Authority
from agent.setup.import_result import ImportResult, Keys
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import ConfigurationError, UsageError
from agent.toolkit.hosts import is_host

CA = "coordinator-ca.pem"
CA_KEY = "coordinator-ca.key"
CLIENT = "coordinator-client.pem"
SERVER = "coordinator-server.pem"
"""On hosts, each server has its own. The servers of a container manifest share one."""
GOSSIP = "consul-gossip.hcl"
CONSUL_NAME = "server.dc1.consul"
"""Consul's servers verify this name instead of an address."""
COMMON_HOSTS = ("localhost", "127.0.0.1", "::1", CONSUL_NAME)
INSTALLED_SETTINGS = {"consul": Path("/etc/consul.d/consul.hcl"), "etcd": Path("/etc/default/etcd")}
SERVER_DIRS = {"consul": Path("/etc/consul.d"), "etcd": Path("/etc/etcd")}
_GOSSIP_LINE = re.compile(r'encrypt = "[A-Za-z0-9+/]{43}="')


def client_keys(kind: str, directory: Path | str) -> Keys:
    """Return the TLS keys of `coordination`, for credentials in this directory."""
    return {"ca": f"{directory}/{CA}", "cert": f"{directory}/{CLIENT}", **({"tls_server_name": CONSUL_NAME} if kind == "consul" else {})}


def complete_credentials(directory: Path, *, has_gossip: bool, server_hosts: Collection[str] = ()) -> dict[str, str]:
    """Return the text of each file by name, the CA's key first. Raises ConfigurationError or UsageError.

    Those in `directory` are kept, except for a server's certificate that lacks one of the hosts.
    """
    is_new = not any(os.path.lexists(directory / name) for name in (CA_KEY, CA, CLIENT))
    authority = Authority() if is_new else _read_authority(directory)
    texts = {CA_KEY: authority.key_text, CA: authority.certificate(), CLIENT: authority.issue()}
    if has_gossip:
        gossip_key = bytes.fromhex("".join(SystemClock().nonce() for _ in range(4)))
        texts[GOSSIP] = f'encrypt = "{base64.b64encode(gossip_key).decode()}"'
    texts = {name: _read(directory / name) if (directory / name).exists() else text for name, text in texts.items()}
    if server_hosts:
        kept = _read(directory / SERVER) if (directory / SERVER).exists() else ""
        texts[SERVER] = kept if authority.has_issued(kept, server_hosts) else _server_certificate(authority, server_hosts)
    return texts


def install_server_files(kind: str, directory: Path) -> Iterator[Path]:
    """Give this host's server a new certificate from the credentials in `directory`, and yield each file. Raises QuorateError."""
    authority = _read_authority(directory)
    try:
        texts = {CA: authority.select_from(_read(directory / CA))}
    except ValueError as error:
        raise ConfigurationError((f"{directory / CA}: {error}; copy it from another host",)) from None
    if kind == "consul":  # before the certificate, without which Consul does not start
        texts[GOSSIP] = _read_gossip(directory / GOSSIP)
    texts[SERVER] = _server_certificate(authority, _advertised_hosts() if kind == "etcd" else ())
    try:
        user = pwd.getpwnam(kind)
    except KeyError:
        raise UsageError(f"the user {kind} does not exist; install the server's package first") from None
    if not SERVER_DIRS[kind].exists():
        make_public_directory(SERVER_DIRS[kind])
    for name, text in texts.items():
        write_for_user(SERVER_DIRS[kind] / name, f"{text}\n", user)
        yield SERVER_DIRS[kind] / name


def _server_certificate(authority: Authority, hosts: Collection[str]) -> str:
    for host in hosts:
        if not host.isascii() or not is_host(host):
            raise UsageError(f"a certificate cannot name {host!r}; expected an IP address or a host name in ASCII")
    return authority.issue((*hosts, *COMMON_HOSTS))


def _advertised_hosts() -> list[str]:
    """Return the hosts in etcd's own URLs. The interfaces would not do, because etcd can start before its host has an address."""
    file = INSTALLED_SETTINGS["etcd"]
    text = _read(file)
    try:
        settings = variables.read_file(text, ImportResult())
        urls = ",".join(settings.get(name, "") for name in ("ETCD_ADVERTISE_CLIENT_URLS", "ETCD_INITIAL_ADVERTISE_PEER_URLS"))
        hosts = [host for url in urls.split(",") if (host := urlsplit(url.strip()).hostname)]
    except (ConfigurationError, ValueError) as error:
        raise ConfigurationError((f"{file}: {error}",)) from None
    if not hosts:
        raise ConfigurationError((f"{file} has no ETCD_ADVERTISE_CLIENT_URLS; install this host's file from `quorate init` first",))
    return hosts


def _read_authority(directory: Path) -> Authority:
    path = directory / CA_KEY
    if not os.path.lexists(path):
        raise ConfigurationError((f"{path} does not exist; copy it from another host of this installation",))
    try:
        return Authority(_read(path))
    except ValueError as error:
        raise ConfigurationError((f"{path}: {error}; copy it from another host",)) from None


def _read_gossip(path: Path) -> str:
    if _GOSSIP_LINE.fullmatch(text := _read(path)) is None:
        raise ConfigurationError((f'{path}: expected only the line `encrypt = "KEY"`; copy it from another host',))
    return text


def _read(path: Path) -> str:
    return read_text(path).strip()
