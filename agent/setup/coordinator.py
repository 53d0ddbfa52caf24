"""Chooses the coordinator of the first configuration, and the hosts that run its servers."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from ipaddress import ip_address
from pathlib import Path

from agent.setup import etcd_server
from agent.setup.defaults import add_secret
from agent.setup.draft import Draft, subsections
from agent.setup.import_result import SECRETS_DIR, Remark, Value
from agent.toolkit.errors import ConfigurationError, UsageError

ETCD_PASSWORD = "etcd.password"  # noqa: S105 - the name of a file
MAX_SERVERS = 5
"""More servers slow every write down, for little gain in availability."""


@dataclass(frozen=True, slots=True)
class CoordinatorOptions:
    """What the command line says about the coordinator."""

    kind: str | None = None
    """Set if any option names or implies it."""
    consul_urls: tuple[str, ...] = ()
    etcd_urls: tuple[str, ...] = ()
    has_etcd_servers: bool = False
    """Whether etcd's servers are to run on the nodes."""
    has_etcd_user: bool = False


def choose(draft: Draft, options: CoordinatorOptions, answered: Collection[str], previous: Collection[str]) -> None:
    """Leave at most one coordinator in the draft, with the URLs of the command line. Raises ConfigurationError or UsageError.

    `answered` and `previous` are the coordinators in --answers and in the file that is to be replaced. The latter outranks an imported
    one, because agents that use different coordinators could each elect a primary.
    """
    imported = subsections(draft.keys, "coordination")
    if options.kind is not None and answered and options.kind not in answered:
        raise UsageError(f"the options select the coordinator {options.kind}, but --answers has {', '.join(answered)}")
    kind = options.kind or next(iter(answered), None) or next((name for name in previous if name in ("consul", "etcd")), None)
    if kind is None and len(imported) > 1:
        raise ConfigurationError((f"the files use different coordinators ({', '.join(imported)}); select one with --coordinator",))
    kind = kind or next(iter(imported), "consul")
    for other in imported.keys() - {kind}:
        _forget(draft, other, f"not imported, because {kind} is selected by the options, the answers or the existing quorate.yaml")
    urls: list[Value] = [url if "://" in url else f"http://{url}" for url in _urls_of(kind, options)]
    if urls:
        imported.setdefault(kind, {})["url"] = urls[0] if len(urls) == 1 else urls
    elif kind == "etcd" and kind not in imported and not answered:
        imported[kind] = {} if options.has_etcd_servers else {"url": etcd_server.LOCAL_URL}
    if not imported:
        del draft.keys["coordination"]


def _urls_of(kind: str, options: CoordinatorOptions) -> tuple[str, ...]:
    return {"consul": options.consul_urls, "etcd": options.etcd_urls}.get(kind, ())


def _forget(draft: Draft, kind: str, sentence: str) -> None:
    del subsections(draft.keys, "coordination")[kind]
    draft.secrets = {name: secret for name, secret in draft.secrets.items() if not name.startswith(f"{kind}.")}
    draft.remarks.append((kind, Remark("connection", sentence)))


def complete_etcd(draft: Draft, options: CoordinatorOptions, secrets_dir: Path) -> None:
    """Add the URLs and the user that are still missing, once all nodes are known. Raises UsageError."""
    etcd = subsections(draft.keys.copy(), "coordination").get("etcd")
    if etcd is None:
        return
    if options.has_etcd_user and "user" not in etcd:
        add_secret(draft, secrets_dir, ETCD_PASSWORD, 16)
        etcd |= {"user": "quorate", "password_file": f"{SECRETS_DIR}/{ETCD_PASSWORD}"}
    if etcd.get("url") or "sites" in etcd:
        return
    if options.has_etcd_servers:
        servers = server_addresses(node_addresses(draft), "--etcd-config")
        own_server = (etcd_server.LOCAL_URL,) if len(servers) == len(draft.nodes()) else ()  # it fails only together with the agent's host
        etcd["url"] = [*own_server, *map(etcd_server.client_url, servers.values())]
    elif "url" in etcd:  # an imported file names no server
        etcd["url"] = etcd_server.LOCAL_URL
        draft.problems["the addresses of etcd's servers are unknown; name each with --etcd URL"] = None


def node_addresses(draft: Draft) -> dict[str, str]:
    return {name: str(node.get("address", "")) for name, node in draft.nodes().items()}


def server_addresses(addresses: Mapping[str, str], option: str) -> dict[str, str]:
    """Return those of the hosts that run a server. `option` is for messages. Raises UsageError."""
    count = min(len(addresses) - 1 + len(addresses) % 2, MAX_SERVERS)  # an even count tolerates no more failures than one less
    if count < 3:
        raise UsageError(f"{option} requires at least three hosts; add the others with --member or --witness")
    return require_ip_addresses(dict([*addresses.items()][:count]), option)


def require_ip_addresses(servers: Mapping[str, str], option: str) -> dict[str, str]:
    """Return the servers. Raises UsageError if one has a host name."""
    for name, address in servers.items():
        try:
            ip_address(address)
        except ValueError:
            found = f"the host name {address}" if address else "no address"
            raise UsageError(f"{option} requires IP addresses, but {name} has {found}") from None
    return dict(servers)
