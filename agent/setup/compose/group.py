"""The files that turn a Compose Postgres into a failover group on the same Docker host.

Each member extends the original service, so it runs the user's image, to which a volume adds /opt/quorate. The first one has the original
data. The original service keeps its image, name, networks and ports, and runs HAProxy. The monitoring sidecar is the witness.

Dependencies point from the original service to the members, and on to the witness and the coordinator, so that whatever starts the database
starts all of them. No container shares a namespace with another, so Docker can restart each alone, in any order.
"""

from __future__ import annotations

import shlex
from dataclasses import dataclass, replace
from pathlib import PurePosixPath

from agent.setup import credentials, etcd_server
from agent.setup.compose.interpolation import escape
from agent.setup.compose.override import API_PORT, SECRETS_DIR, SIDECAR, Definition, Layout, Replace, agent_service
from agent.setup.compose.project import Service, mapping
from agent.setup.import_result import Keys, to_name

NETWORK = "quorate"
ROLES = {"monitor": "quorate", "replication": "quorate_replication", "rewind": "quorate_rewind"}
CLIENT_PORTS = {"consul": 8500, "etcd": etcd_server.CLIENT_PORT}
TLS_CLIENT_PORTS = CLIENT_PORTS | {"consul": 8501}
SERVER_SECRETS = "secrets/coordinator/mounted"
"""The servers' user is unknown, so all users can read these files. On the host, the directory above them is private."""
WITNESS_OCTET = 10
PROXY_HEALTH_PORT = 8404
MEMBER_DROPS = frozenset({"container_name", "depends_on", "expose", "hostname", "labels", "mac_address", "networks", "ports"})
"""The keys of the original service that stay with the proxy. The members inherit all others."""
UPDATER_LABELS = ("com.centurylinklabs.watchtower.", "diun.", "wud.")
"""The members need these too, or an image updater would replace a database that was excluded."""
BIN_DIR = "/opt/quorate/member"
SIDECAR_BIN_DIR = "/opt/quorate/database"
SOCKET_DIRS = ("/run/postgresql", "/var/run/postgresql")
ENTRY_POINT = "/opt/quorate/bin/quorate-container"


@dataclass(frozen=True, slots=True)
class ImageDefaults:
    """How the Postgres image starts, unless the Compose file says otherwise."""

    entry_point: tuple[str, ...] = ("docker-entrypoint.sh",)
    command: tuple[str, ...] = ("postgres",)
    user: str = ""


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
    is_joining: bool = False
    """The group's files may have been written, but it has not been seen to accept writes."""
    image: ImageDefaults = ImageDefaults()
    trusts_loopback: bool = False
    """pg_hba.conf asks for no password from 127.0.0.1."""
    kept_slots: tuple[str, ...] = ()
    has_sidecars: bool = True
    """Each member is two containers, as up to release 0.5.0."""
    has_tls: bool = False
    """The coordinator requires certificates. Up to release 0.6.0 it did not, and it stays as it is."""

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
    def relative_dir(self) -> PurePosixPath:
        return PurePosixPath(self.original_data_dir).relative_to(self.mount_target)

    @property
    def state_volumes(self) -> tuple[str, ...]:
        """The volumes that the group adds, and that must last as long as the original data."""
        return (f"{self.members[1]}-data", *(f"{member}-state" for member in self.members), f"{self.group}-witness-state", *self.servers)

    @property
    def volumes(self) -> tuple[str, ...]:
        """The volumes that the group adds."""
        return (*self.state_volumes, *(f"{member}-run" for member in self.members))

    @property
    def services(self) -> tuple[str, ...]:
        """The services that the group adds."""
        return (*self.members, *self.servers)

    @property
    def retired_services(self) -> tuple[str, ...]:
        """The additional services of a group that has sidecars."""
        return (*(f"{member}-quorate" for member in self.members), f"{self.group}-prepare")

    def address(self, node: str) -> str:
        octets = {SIDECAR: WITNESS_OCTET, self.members[0]: 11, self.members[1]: 12, **self.servers}
        return f"{self.network}.{octets[node]}"


@dataclass(frozen=True, slots=True)
class Origin:
    """The user's service. `file` defines it, and `data_source` is its volume, both as they are written in a Compose file."""

    service: Service
    file: str
    data_source: str


def configuration_keys(adoption: Adoption) -> Keys:
    """Return the group's part of quorate.yaml."""
    postgres: Keys = {
        "data_dir": escape(adoption.data_dir),
        "port": adoption.port,
        "bin_dir": BIN_DIR,
        "socket_dir": SOCKET_DIRS[0],
        "admin": {"user": escape(adoption.superuser)},
        **{key: {"user": user, "password_file": f"{SECRETS_DIR}/{key}.password"} for key, user in ROLES.items()},
    }
    if adoption.config_file:
        postgres["config_file"] = escape(adoption.config_file)
    if adoption.kept_slots:
        postgres["keep_slots"] = list(adoption.kept_slots)
    nodes: Keys = {
        node: {"address": adoption.address(node), "api": f"{adoption.address(node)}:{API_PORT}", "listen": f"0.0.0.0:{API_PORT}"}
        for node in (SIDECAR, *adoption.members)
    }
    scheme, ports = ("https", TLS_CLIENT_PORTS) if adoption.has_tls else ("http", CLIENT_PORTS)
    urls = {name: f"{scheme}://{adoption.address(name)}:{ports[adoption.coordinator]}" for name in adoption.servers}
    tls = credentials.client_keys(adoption.coordinator, SECRETS_DIR) if adoption.has_tls else {}
    group: Keys = {"engine": "postgres", "members": {member: {} for member in adoption.members}, "witnesses": [SIDECAR]}
    return {
        "coordination": {adoption.coordinator: {"url": [*urls.values()], **tls}},
        "api": {"peer_key_file": f"{SECRETS_DIR}/peer.key"},
        "nodes": nodes,
        "checks": {name: {"type": adoption.coordinator, "url": url, "severity": "warning"} for name, url in urls.items()},
        "groups": {adoption.group: group | {"durability": "sync", "postgres": postgres}},
    }


def group_services(adoption: Adoption, origin: Origin, layout: Layout, sidecar: Definition) -> dict[str, Definition]:
    """Return all services of the override file. `sidecar` is the monitoring sidecar, which becomes the witness."""
    services = {SIDECAR: _witness(adoption, layout, sidecar), adoption.service: _proxy(adoption, origin, layout)}
    services |= {member: _member(adoption, origin, layout, member) for member in adoption.members}
    return services | {name: _coordinator_server(adoption, layout, name) for name in adoption.servers}


def rehearsal_services(adoption: Adoption, origin: Origin, layout: Layout, sidecar: Definition) -> dict[str, Definition]:
    """Return services that build the image and test whether the first member could start, without anything of a running group."""
    builder = {key: value for key, value in _witness(adoption, layout, sidecar).items() if key in ("image", "pull_policy", "build")}
    member = _member(adoption, origin, layout, adoption.members[0])
    member["environment"]["QUORATE_REHEARSAL"] = "yes"
    prefix = f"{adoption.members[0]}-"  # its volumes become anonymous, because with `read_only` nothing else there is writable
    member["volumes"] = [volume.partition(":")[2] if str(volume).startswith(prefix) else volume for volume in member["volumes"]]
    member |= {"networks": Replace({name: {} for name in origin.service.networks}), "depends_on": Replace()}
    return {SIDECAR: builder | {"volumes": [_programs(layout)], "network_mode": "none"}, adoption.members[0]: member}


def network_definition(adoption: Adoption) -> Definition:
    """Return the group's network. Its addresses are fixed, because the kernel fence admits the other nodes by address."""
    subnet = {"subnet": f"{adoption.network}.0/24", "ip_range": f"{adoption.network}.128/25", "gateway": f"{adoption.network}.1"}
    return {"internal": True, "ipam": {"config": [subnet]}}


def _programs(layout: Layout) -> str:
    return f"{layout.programs}:/opt/quorate:ro"


def _witness(adoption: Adoption, layout: Layout, sidecar: Definition) -> Definition:
    arguments = sidecar["build"]["args"] | {"HAPROXY_IMAGE": "${QUORATE_HAPROXY_IMAGE:-haproxy:3.0}"}
    return sidecar | {
        "build": sidecar["build"] | {"args": arguments},
        "volumes": [*sidecar["volumes"], _programs(layout)],
        "networks": sidecar["networks"] | {NETWORK: {"ipv4_address": adoption.address(SIDECAR)}},
        "depends_on": list(adoption.servers),
    }


def _healthcheck(*command: str) -> Replace:
    return Replace({"test": ["CMD", *command], "interval": "2s", "retries": 8, "start_period": "1m"})


def _proxy(adoption: Adoption, origin: Origin, layout: Layout) -> Definition:
    return {
        "entrypoint": [],  # so that `docker compose run db psql` runs psql
        "command": [ENTRY_POINT, "proxy"],
        "volumes": [
            f"{origin.data_source}:{escape(adoption.mount_target)}:ro",
            _programs(layout),
            f"{layout.directory}/haproxy.cfg:/etc/haproxy.cfg:ro,z",
            *(f"{member}-run:/run/{member}" for member in adoption.members),
        ],
        "healthcheck": _healthcheck("env", f"QUORATE_HEALTH=127.0.0.1:{PROXY_HEALTH_PORT}", ENTRY_POINT, "health", "/"),
        "networks": {name: {} for name in (*origin.service.networks, NETWORK)},
        "depends_on": {member: {"condition": "service_healthy", "required": False} for member in adoption.members},
        "restart": "unless-stopped",
    }


def _member(adoption: Adoption, origin: Origin, layout: Layout, member: str) -> Definition:
    original = origin.service
    service: Definition = {"extends": {"file": escape(origin.file), "service": adoption.service}}
    service |= {key: Replace() for key, value in original.definition.items() if key in MEMBER_DROPS and value is not None}
    service |= agent_service(layout, member, f"{member}-state")
    service["cap_add"] += ("FOWNER", "IPC_LOCK", "NET_ADMIN", "SYS_NICE", "SYS_PTRACE")
    service["environment"] |= {name: escape(value) for name, value in _member_variables(adoption, original).items()}
    socket_dir = next((str(mount.target) for mount in original.mounts if str(mount.target) in SOCKET_DIRS), SOCKET_DIRS[0])
    service["volumes"] += (_programs(layout), f"{member}-run:{socket_dir}")
    if member != adoption.members[0]:
        service["volumes"].append(f"{member}-data:{escape(adoption.mount_target)}")
    if tmpfs := original.definition.get("tmpfs"):  # the proxy must reach the socket
        service["tmpfs"] = Replace([escape(entry) for entry in tmpfs if entry.partition(":")[0].rstrip("/") not in SOCKET_DIRS])
    if original.definition.get("read_only"):
        service["volumes"].append({"type": "tmpfs", "target": SECRETS_DIR})
    if "build" in original.definition and "image" in original.definition:  # several builds of one name conflict
        service["image"] = Replace()
    if labels := {name: escape(value) for name, value in original.labels.items() if name.startswith(UPDATER_LABELS)}:
        service["labels"] = Replace(labels)
    networks: Definition = {name: {} for name in original.networks}
    return service | {
        "hostname": member,
        "entrypoint": [ENTRY_POINT, "member", adoption.group],
        "networks": Replace(networks | {NETWORK: {"ipv4_address": adoption.address(member)}}),
        "healthcheck": _healthcheck(ENTRY_POINT, "member_health", adoption.group),
        "depends_on": Replace(_dependencies(original) | {SIDECAR: {"condition": "service_started"}}),
        "stop_grace_period": "1m",
    }


def _dependencies(original: Service) -> Definition:
    return {
        name: {"condition": mapping(entry).get("condition", "service_started"), "required": mapping(entry).get("required", True)}
        for name, entry in mapping(original.definition.get("depends_on")).items()
    }


def _member_variables(adoption: Adoption, original: Service) -> dict[str, str]:
    """Return what config/container/quorate-member needs to know. The members' own keys hide how the original service would start."""
    image = adoption.image
    if original.definition.get("entrypoint") is not None:
        image = replace(image, entry_point=tuple(original.definition["entrypoint"]), command=())
    user = str(original.definition.get("user") or image.user)
    fixed = (f"port={adoption.port}", f"config_file={adoption.config_file or adoption.data_dir + '/postgresql.conf'}")
    variables = {"PGDATA": adoption.data_dir, "QUORATE_FIXED_SETTINGS": " ".join(fixed)}
    if image.entry_point != ImageDefaults().entry_point:
        variables["QUORATE_ENTRY_POINT"] = shlex.join(image.entry_point)
    if image.command != ImageDefaults().command:
        variables["QUORATE_COMMAND"] = shlex.join(image.command)
    return variables | ({"QUORATE_USER": user} if user else {})


def _coordinator_server(adoption: Adoption, layout: Layout, name: str) -> Definition:
    server = _etcd_server(adoption, name) if adoption.coordinator == "etcd" else _consul_server(adoption, layout, name)
    if adoption.has_tls:
        server["volumes"].append(f"{layout.directory}/{SERVER_SECRETS}:{credentials.SERVER_DIRS[adoption.coordinator]}:ro,z")
    return server | {"hostname": name, "networks": {NETWORK: {"ipv4_address": adoption.address(name)}}, "restart": "unless-stopped"}


def _consul_server(adoption: Adoption, layout: Layout, name: str) -> Definition:
    gossip = [f"-config-file={credentials.SERVER_DIRS['consul']}/{credentials.GOSSIP}"] if adoption.has_tls else []
    return {
        "image": "${QUORATE_CONSUL_IMAGE:-hashicorp/consul:1.19}",
        "entrypoint": ["consul", "agent", "-config-file=/etc/consul.hcl", *gossip],
        "user": "consul",
        "volumes": [f"{name}:/consul/data", f"{layout.directory}/consul.hcl:/etc/consul.hcl:ro,z"],
    }


def _etcd_server(adoption: Adoption, name: str) -> Definition:
    addresses = {server: adoption.address(server) for server in adoption.servers}
    variables = etcd_server.server_variables(name, addresses, has_tls=adoption.has_tls)
    return {
        "image": "${QUORATE_ETCD_IMAGE:?set it in .env to the image in the release notes of etcd}",
        "entrypoint": ["etcd"],
        "user": "0",  # the image has no directory of another user, from which a new volume could take its owner
        "cap_drop": ["ALL"],
        "environment": variables | (etcd_server.tls_variables() if adoption.has_tls else {}),
        "volumes": [f"{name}:{etcd_server.STATE_DIR}"],
    }
