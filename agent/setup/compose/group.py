"""The files that turn a Compose Postgres into a failover group on the same Docker host. Pure.

The original service becomes HAProxy, and keeps its name, networks and ports, so that no application changes. Its volume goes to the first
of two members, which inherit everything else from the original service. The monitoring sidecar is the witness.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import PurePosixPath

from agent.setup import etcd_server
from agent.setup.compose.interpolation import escape
from agent.setup.compose.override import API_PORT, SECRETS_DIR, SIDECAR, Definition, Layout, Replace, agent_service
from agent.setup.compose.project import Service
from agent.setup.import_result import Keys, to_name
from agent.setup.own_files import MARKER

NETWORK = "quorate"
ROLES = {"monitor": "quorate", "replication": "quorate_replication", "rewind": "quorate_rewind"}
CLIENT_PORTS = {"consul": 8500, "etcd": etcd_server.CLIENT_PORT}
WITNESS_OCTET = 10
PROXY_HEALTH_PORT = 8404
PROXY_KEEPS = frozenset({"container_name", "depends_on", "expose", "hostname", "labels", "logging", "networks", "ports", "profiles"})
"""The keys of the original service that stay with the proxy. Except for `logging` and `profiles`, the members do not inherit them."""
MEMBER_DROPS = (PROXY_KEEPS - {"logging", "profiles"}) | {"command"}
_PROXY_HEALTHCHECK = (
    f"exec 3<>/dev/tcp/127.0.0.1/{PROXY_HEALTH_PORT} && printf 'HEAD / HTTP/1.0\\r\\n\\r\\n' >&3 && head -n 1 <&3 | grep -q ' 200 '"
)


@dataclass(frozen=True, slots=True)
class Adoption:
    """What was learnt from the running server. It is stored, because that server no longer exists once the group has started."""

    service: str
    superuser: str
    port: int
    uid: int
    gid: int
    mount_target: str
    """Where the data volume is mounted."""
    original_data_dir: str
    config_file: str
    """Empty if it is in the data directory."""
    network: str
    """The first three octets of the group's network."""
    is_leaving: bool = False
    """The way back has begun, and the first member is known to have all data."""
    coordinator: str = "consul"
    has_sidecars: bool = True

    @property
    def servers(self) -> dict[str, int]:
        """The coordinator's servers, with the last octet of each one's address."""
        return {f"quorate-{self.coordinator}{number}": 20 + number for number in (1, 2, 3)}

    @property
    def group(self) -> str:
        return to_name(self.service)

    @property
    def members(self) -> tuple[str, str]:
        """The names of the database containers, which are also those of their nodes."""
        return f"{self.group}-1", f"{self.group}-2"

    @property
    def data_dir(self) -> str:
        """A subdirectory of the original one. The image's entry point refuses to start there, so the old service cannot run by mistake."""
        return f"{self.original_data_dir}/main"

    @property
    def mover(self) -> str:
        """The service that moves the data into `data_dir`, or back."""
        return f"{self.group}-prepare"

    @property
    def relative_dir(self) -> PurePosixPath:
        return PurePosixPath(self.original_data_dir).relative_to(self.mount_target)

    @property
    def volumes(self) -> tuple[str, ...]:
        """The volumes that the group adds."""
        per_member = (f"{member}-{purpose}" for member in self.members for purpose in ("run", "state"))
        return (f"{self.members[1]}-data", *per_member, f"{self.group}-witness-state", *self.servers)

    @property
    def services(self) -> tuple[str, ...]:
        """The services that the group adds."""
        return (*self.members, *map(sidecar_of, self.members), self.mover, *self.servers)

    def address(self, node: str) -> str:
        octets = {SIDECAR: WITNESS_OCTET, self.members[0]: 11, self.members[1]: 12, **self.servers}
        return f"{self.network}.{octets[node]}"


def sidecar_of(member: str) -> str:
    return f"{member}-quorate"


def configuration_keys(adoption: Adoption) -> Keys:
    """Return the group's part of quorate.yaml."""
    postgres: Keys = {
        "data_dir": escape(adoption.data_dir),
        "port": adoption.port,
        "bin_dir": "/opt/quorate/database",
        "socket_dir": "/run/postgresql",
        "admin": {"user": escape(adoption.superuser)},
        **{key: {"user": user, "password_file": f"{SECRETS_DIR}/{key}.password"} for key, user in ROLES.items()},
    }
    if adoption.config_file:
        postgres["config_file"] = escape(adoption.config_file)
    nodes: Keys = {
        node: {"address": adoption.address(node), "api": f"{adoption.address(node)}:{API_PORT}", "listen": f"0.0.0.0:{API_PORT}"}
        for node in (SIDECAR, *adoption.members)
    }
    urls = {name: f"http://{adoption.address(name)}:{CLIENT_PORTS[adoption.coordinator]}" for name in adoption.servers}
    group: Keys = {"engine": "postgres", "members": {member: {} for member in adoption.members}, "witnesses": [SIDECAR]}
    return {
        "coordination": {adoption.coordinator: {"url": [*urls.values()]}},
        "api": {"peer_key_file": f"{SECRETS_DIR}/peer.key"},
        "nodes": nodes,
        "checks": {name: {"type": adoption.coordinator, "url": url, "severity": "warning"} for name, url in urls.items()},
        "groups": {adoption.group: group | {"durability": "sync", "postgres": postgres}},
    }


def group_services(adoption: Adoption, original: Service, compose_file: str, layout: Layout, data_source: str) -> dict[str, Definition]:
    """Return the services of the override file. `data_source` is the original volume, as it is written in a Compose file."""
    sources = dict(zip(adoption.members, (data_source, adoption.volumes[0]), strict=True))
    services = {adoption.service: _proxy(original, layout), adoption.mover: _mover(adoption, layout, sources)}
    for member, source in sources.items():
        services[member] = _member(adoption, original, compose_file, layout, member, source)
        services[sidecar_of(member)] = _member_sidecar(adoption, layout, member)
    return services | {name: _coordinator_server(adoption, layout, name) for name in adoption.servers}


def network_definition(adoption: Adoption) -> Definition:
    """Return the group's network. Its addresses are fixed, because the kernel fence admits the other nodes by address."""
    subnet = {"subnet": f"{adoption.network}.0/24", "ip_range": f"{adoption.network}.128/25", "gateway": f"{adoption.network}.1"}
    return {"internal": True, "ipam": {"config": [subnet]}}


def _removed(original: Service, keys: Mapping[str, object] | frozenset[str]) -> Definition:
    return {key: Replace() for key, value in original.definition.items() if key in keys and value is not None}


def _proxy(original: Service, layout: Layout) -> Definition:
    healthcheck = {"test": ["CMD", "bash", "-c", _PROXY_HEALTHCHECK], "interval": "5s", "timeout": "3s", "start_period": "10m"}
    return _removed(original, frozenset(original.definition.keys() - PROXY_KEEPS)) | {
        "image": "${QUORATE_HAPROXY_IMAGE:-haproxy:3.0}",
        "entrypoint": ["haproxy", "-W", "-db", "-f", "/etc/haproxy.cfg"],
        "stop_signal": "SIGTERM",
        "volumes": Replace([f"{layout.directory}/haproxy.cfg:/etc/haproxy.cfg:ro,z"]),
        "healthcheck": Replace(healthcheck),
        "networks": {name: {} for name in (*original.networks, NETWORK)},
        "restart": "unless-stopped",
    }


def _mover(adoption: Adoption, layout: Layout, sources: Mapping[str, str]) -> Definition:
    directories = [escape(str(PurePosixPath("/data", member, adoption.relative_dir))) for member in sources]
    return {
        "image": layout.image,
        "pull_policy": "never",
        "user": "root",
        "command": ["adopt", f"{adoption.uid}:{adoption.gid}", *directories, *(f"/run/{member}" for member in sources)],
        "network_mode": "none",
        "healthcheck": {"disable": True},
        "volumes": [
            *(f"{source}:/data/{member}" for member, source in sources.items()),
            *(f"{member}-run:/run/{member}" for member in sources),
        ],
        # Compose stops the original server when it replaces that service with the proxy.
        "depends_on": {adoption.service: {"condition": "service_started"}},
    }


def _member(adoption: Adoption, original: Service, compose_file: str, layout: Layout, member: str, source: str) -> Definition:
    networks: Definition = {name: {} for name in original.networks}
    return _removed(original, MEMBER_DROPS) | {
        "extends": {"file": escape(compose_file), "service": adoption.service},
        "hostname": member,
        "entrypoint": ["bash", "/quorate-database"],
        "user": f"{adoption.uid}:{adoption.gid}",
        "environment": {"PGDATA": escape(adoption.data_dir)},
        "volumes": [
            f"{source}:{escape(adoption.mount_target)}",
            f"{member}-run:/run/postgresql",
            f"{layout.directory}/quorate-database:/quorate-database:ro,z",
        ],
        "networks": Replace(networks | {NETWORK: {"ipv4_address": adoption.address(member)}}),
        "healthcheck": Replace({"disable": True}),
        "depends_on": Replace({adoption.mover: {"condition": "service_completed_successfully"}}),
        "stop_grace_period": "1m",
        "restart": "unless-stopped",
    }


def _member_sidecar(adoption: Adoption, layout: Layout, member: str) -> Definition:
    service = agent_service(layout, member, f"{member}-state")
    service["cap_add"].extend(("NET_ADMIN", "SYS_PTRACE"))
    return service | {
        "command": ["sidecar", adoption.group],
        "pid": f"service:{member}",
        "network_mode": f"service:{member}",
        "volumes_from": [member],
        "depends_on": {name: {"condition": "service_started"} for name in adoption.servers},
        "stop_grace_period": "1m",
    }


def _coordinator_server(adoption: Adoption, layout: Layout, name: str) -> Definition:
    server = _etcd_server(adoption, name) if adoption.coordinator == "etcd" else _consul_server(layout, name)
    return server | {"hostname": name, "networks": {NETWORK: {"ipv4_address": adoption.address(name)}}, "restart": "unless-stopped"}


def _consul_server(layout: Layout, name: str) -> Definition:
    return {
        "image": "${QUORATE_CONSUL_IMAGE:-hashicorp/consul:1.19}",
        "entrypoint": ["consul", "agent", "-config-file=/etc/consul.hcl"],
        "user": "consul",
        "volumes": [f"{name}:/consul/data", f"{layout.directory}/consul.hcl:/etc/consul.hcl:ro,z"],
    }


def _etcd_server(adoption: Adoption, name: str) -> Definition:
    return {
        "image": "${QUORATE_ETCD_IMAGE:?set it in .env to the image in the release notes of etcd}",
        "entrypoint": ["etcd"],
        "user": "0",  # the image has no directory of another user, from which a new volume could take its owner
        "cap_drop": ["ALL"],
        "environment": etcd_server.server_variables(name, {server: adoption.address(server) for server in adoption.servers}),
        "volumes": [f"{name}:{etcd_server.STATE_DIR}"],
    }


def haproxy_configuration(adoption: Adoption) -> str:
    servers = "".join(f"    server {member} {adoption.address(member)}:{adoption.port}\n" for member in adoption.members)
    return f"""\
{MARKER}. HAProxy sends each client to the member whose agent reports that it is the primary.
global
    maxconn 4000
    set-var proc.started date()

defaults
    mode tcp
    option tcpka
    timeout connect 2s
    timeout client 24d
    timeout server 24d
    timeout check 2s
    default-server check port {API_PORT} inter 500ms rise 1 fall 3 on-marked-down shutdown-sessions

listen primary
    bind :{adoption.port}
    # A server counts as up until its first check, so the first clients of a new process wait for that.
    tcp-request inspect-delay 3s
    tcp-request content accept if {{ date(-3),sub(proc.started) gt 0 }} || WAIT_END
    option httpchk HEAD /groups/{adoption.group}/leader
{servers}
frontend health
    mode http
    bind 127.0.0.1:{PROXY_HEALTH_PORT}
    monitor-uri /
    monitor fail if {{ nbsrv(primary) eq 0 }} || {{ date(-3),sub(proc.started) le 0 }}
"""
