"""Generates the settings of each etcd server, and the commands that give quorate's user its privileges."""

from __future__ import annotations

import shlex
from collections.abc import Mapping

from agent.setup import variables
from agent.setup.draft import subsections
from agent.setup.import_result import ImportResult, Keys
from agent.setup.own_files import MARKER
from agent.toolkit import shipped
from agent.toolkit.hosts import with_port

CLIENT_PORT = 2379
PEER_PORT = 2380
LOCAL_URL = f"http://127.0.0.1:{CLIENT_PORT}"
STATE_DIR = "/var/lib/etcd"
ROLE = "quorate"
EXPLANATIONS = {
    "ETCD_DATA_DIR": "Debian's package starts a cluster of one in the default directory, and such a server cannot join another.",
    "ETCD_AUTO_COMPACTION_MODE": "By default etcd keeps every revision, and accepts no more writes once they fill its quota.",
    "ETCD_PRE_VOTE": "A server that returns after a partition does not force an election. This is the default from etcd 3.5 on.",
}


def client_url(address: str, scheme: str = "http") -> str:
    return f"{scheme}://{with_port(address, CLIENT_PORT)}"


def tls_settings() -> str:
    return (shipped.directory() / "config/etcd/tls.env").read_text()


def tls_variables() -> dict[str, str]:
    return variables.read_file(tls_settings(), ImportResult())


def server_variables(name: str, servers: Mapping[str, str], *, has_tls: bool) -> dict[str, str]:
    """Return the environment of one server, without `tls_settings`. `servers` has the IP addresses of all of them by name."""
    scheme = "https" if has_tls else "http"
    peers = {server: f"{scheme}://{with_port(address, PEER_PORT)}" for server, address in servers.items()}
    url = client_url(servers[name], scheme)
    return {
        "ETCD_NAME": name,
        "ETCD_INITIAL_CLUSTER": ",".join(f"{server}={peer}" for server, peer in peers.items()),
        "ETCD_INITIAL_ADVERTISE_PEER_URLS": peers[name],
        "ETCD_LISTEN_PEER_URLS": peers[name],
        "ETCD_ADVERTISE_CLIENT_URLS": url,
        "ETCD_LISTEN_CLIENT_URLS": ",".join(dict.fromkeys((url, client_url("127.0.0.1", scheme)))),
        "ETCD_DATA_DIR": f"{STATE_DIR}/quorate",
        "ETCD_AUTO_COMPACTION_MODE": "periodic",
        "ETCD_AUTO_COMPACTION_RETENTION": "10m",
        "ETCD_PRE_VOTE": "true",
    }


def etcd_environment_file(name: str, servers: Mapping[str, str], *, has_tls: bool) -> str:
    """Return the text of /etc/default/etcd for one server."""
    lines = [f"{MARKER} for the etcd server {name}. Install it there as /etc/default/etcd."]
    for variable, value in server_variables(name, servers, has_tls=has_tls).items():
        if variable in EXPLANATIONS:
            lines.append(f"# {EXPLANATIONS[variable]}")
        lines.append(f'{variable}="{value}"')
    return "\n".join(lines) + "\n" + (tls_settings() if has_tls else "")


def etcd_policy(keys: Keys) -> str:
    """Return a script that creates this configuration's etcd user unless it exists, and gives it access to quorate's keys."""
    etcd = subsections(keys, "coordination")["etcd"]
    user = shlex.quote(str(etcd["user"]))
    prefix = shlex.quote(f"{etcd.get('prefix', 'quorate')}/")
    password = f" --interactive=false < {shlex.quote(str(etcd['password_file']))}" if "password_file" in etcd else ""
    return f"""\
{MARKER}. Run it once, with `quorate coordinator run sh FILE`.
# The privileges apply once etcd's authentication is enabled (docs/etcd.md). If it is enabled already, set ETCDCTL_USER to root:PASSWORD.
set -eu
etcdctl role get {ROLE} > /dev/null 2>&1 || etcdctl role add {ROLE}
etcdctl role grant-permission {ROLE} --prefix=true readwrite {prefix}
etcdctl user get {user} > /dev/null 2>&1 || etcdctl user add {user}{password}
etcdctl user grant-role {user} {ROLE}
"""
