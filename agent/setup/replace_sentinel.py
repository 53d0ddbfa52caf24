"""`quorate init --replace-sentinel`: turns the imported Sentinel groups into groups of `engine: redis` that answer on Sentinel's port."""

from __future__ import annotations

from pathlib import PurePath

from agent.configuration.address import is_local_only
from agent.setup import detect_redis
from agent.setup.detect_postgres import ServerUnavailable
from agent.setup.draft import Draft, as_list, subsections
from agent.setup.import_result import Keys, Remark, host_and_port, name_for_host
from agent.setup.sentinel import SENTINEL_PORT, STILL_APPLIES
from agent.toolkit.errors import UsageError

LOGIN_KEYS = ("user", "password", "password_file")
DEBIAN_PATHS: Keys = {"data_dir": "/var/lib/redis", "config_file": "/etc/redis/redis.conf"}
SCRIPTS = ("sentinel notification-script", "sentinel client-reconfig-script")


def replace_sentinel(draft: Draft, node: str) -> None:
    """Convert every Sentinel group of the draft. `node` is this host's name. Raises UsageError if there is none."""
    groups = {name: group for name, group in draft.groups().items() if group["engine"] == "sentinel"}
    if not groups:
        raise UsageError("--replace-sentinel: there is no Sentinel to replace; pass its file with --from /etc/redis/sentinel.conf")
    draft.remarks = [(source, converted) for source, remark in draft.remarks if (converted := _convert_remark(remark)) is not None]
    for name, group in groups.items():
        sentinel = group.pop("sentinel")
        assert isinstance(sentinel, dict)
        access = draft.redis_access.pop(name, {})
        discovery: Keys = {"master": sentinel.get("master", "mymaster"), **draft.sentinel_ports.get(name, {})}
        discovery |= {key: sentinel[key] for key in LOGIN_KEYS if key in sentinel}
        if "listen" in discovery and not is_local_only(str(discovery["listen"])):  # the other nodes do not have this address
            sentence = f"Sentinel listened only on {discovery.pop('listen')}, but quorate listens on all addresses, so that a VIP works"
            draft.remarks.append(
                (name, Remark("discovery.listen", f"{sentence}; to restrict it, set this key for each member", is_warning=True))
            )
        section = _paths(draft, name, node, access)
        if access.keys() - {"user"}:
            section |= {login: {"user": "default", **access} for login in ("admin", "monitor", "replication")}
        if "tls" in sentinel:
            section["tls"] = sentinel["tls"]
        group |= {"engine": "redis", "redis": section | {"discovery": discovery}}
        _add_witnesses(draft, group, [host_and_port(str(entry), SENTINEL_PORT, name)[0] for entry in as_list(sentinel, "sentinels")])
        if "user" in access:
            sentence = "quorate needs a user with all permissions as redis.admin; grant them, or set another user"
            draft.remarks.append((name, Remark(f"user {access['user']}", sentence, is_warning=True)))
        draft.remarks.append((name, Remark("Sentinel", "stop it on all hosts before you start the agents (docs/migration.md)")))


def _convert_remark(remark: Remark) -> Remark | None:
    """Return what a remark on sentinel.conf becomes when Sentinel is gone."""
    if remark.setting in SCRIPTS:
        return Remark(remark.setting, "no longer runs; replace it with `notifications` or a hook under follows_leader", is_warning=True)
    if remark.sentence == STILL_APPLIES:
        return Remark(remark.setting, "not imported; the group's `lease` sets how soon a failure is detected")
    return None if remark.setting.startswith("sentinel auth-") else remark


def _paths(draft: Draft, name: str, node: str, access: Keys) -> Keys:
    """Return the paths of the group's Redis on this host, which are assumed for all members. Sentinel does not know them."""
    port = subsections(draft.groups()[name], "members").get(node, {}).get("port")
    server = next((server for server in detect_redis.running_redis() if server.port == port), None)
    reason = "its Redis is not running on this host"
    if server is not None:
        password = draft.secrets.get(PurePath(str(access.get("password_file"))).name)
        try:
            info = detect_redis.query_server(server, password, str(access.get("user", "default")))
            if info["config_file"]:
                return detect_redis.server_paths(info)
            reason = "its Redis was started without a configuration file"
        except ServerUnavailable:
            reason = "its Redis could not be queried"
    sentence = f"Debian's paths are assumed, because {reason}; check them"
    draft.remarks.append((name, Remark("data_dir and config_file", sentence, is_warning=True)))
    return dict(DEBIAN_PATHS)


def _add_witnesses(draft: Draft, group: Keys, sentinel_hosts: list[str]) -> None:
    """Make each host that has only a Sentinel a witness, so that it goes on answering clients and voting."""
    members = subsections(group, "members")
    for host in dict.fromkeys(sentinel_hosts):
        names = [name for name, node in draft.nodes().items() if node.get("address") == host] or [name_for_host(host, "witness")]
        if members.keys().isdisjoint(names):
            draft.nodes().setdefault(names[0], {"address": host})
            group["witnesses"] = [*as_list(group, "witnesses"), names[0]]
