"""Fills in the connection settings of the checks and routes that use the same kind of server as `coordination`. Pure.

An entry without `url` inherits the URL, the TLS keys and Consul's token. One that names a URL of the coordinator inherits only the TLS
keys, because it may rely on Consul's default token. Any other URL inherits nothing, so the token never reaches another server. If each site
has its own coordinator, an entry without `url` uses that of the node's site.
"""

from __future__ import annotations

import copy
from collections.abc import Iterator, Mapping

from agent.configuration.parsing.document import Tree
from agent.configuration.parsing.validation import Section, validate
from agent.configuration.sections.coordination import Cluster, Consul, Coordination

Entry = dict[str, Tree]


def with_coordinator_defaults(values: Entry, environment: Mapping[str, str], site: str | None = None) -> Entry:
    """Return a copy of the file's values with the defaults for a node in `site`, or in the first site if none is given.

    If `coordination` is invalid, nothing is inherited.
    """
    validated = validate(Coordination, _section(values, "coordination"), Section({}))
    cluster = None if validated.model is None or validated.problems else validated.model.cluster
    if cluster is None:
        return values
    sites = sorted(cluster.sites or [""], key=lambda name: name != site)  # the node's own site first
    connections = [cluster.in_site(name) for name in sites]
    if not all(connection.urls for connection in connections):
        return values
    values = copy.deepcopy(values)
    for check in _section(values, "checks").values():
        if isinstance(check, dict) and _is_kind(check.get("type"), cluster):
            _inherit(check, connections, connections[0].urls[0])
    for routing in _routing_entries(values) if isinstance(cluster, Consul) else ():
        for kind in ("consul_service", "traefik_consul", "dns"):
            entry = _section(routing, kind)
            if kind != "dns" or _is_kind(entry.get("provider"), cluster):
                has_token = kind == "dns" and bool(environment.get("CONSUL_HTTP_TOKEN"))
                _inherit(entry, connections, list(connections[0].urls), has_token=has_token)
    return values


def _inherit(entry: Entry, connections: list[Cluster], url: Tree, *, has_token: bool = False) -> None:
    """Add the coordinator's connection settings (URL, token and TLS) to `entry`, where it does not set its own.

    `connections[0]` is that of the node's own site.
    """
    if "url" not in entry:
        entry["url"] = url
        local = connections[0]
        if isinstance(local, Consul) and not has_token:
            token = None if local.token is None or local.token_file is not None else local.token.get_secret_value()
            _set_defaults(entry, token=token, token_file=local.token_file)
    urls = entry["url"] if isinstance(entry["url"], list) else [entry["url"]]
    for connection in connections:
        if all(isinstance(entry_url, str) and entry_url.rstrip("/") in connection.urls for entry_url in urls):
            if not connection.verify and "ca" not in entry:
                entry.setdefault("verify", False)
            _set_defaults(entry, ca=connection.client_tls.ca)
            _set_defaults(entry, cert=connection.cert, key=connection.key)
            _set_defaults(entry, tls_server_name=connection.tls_server_name)


def _set_defaults(entry: Entry, **defaults: object) -> None:
    """Add the defaults to `entry`, but only if it has none of their keys yet."""
    if entry.keys().isdisjoint(defaults):
        entry.update({key: str(value) for key, value in defaults.items() if value is not None})


def _routing_entries(values: Entry) -> Iterator[Tree]:
    for group in _section(values, "groups").values():
        entries = group.get("follows_leader") if isinstance(group, dict) else None
        yield from entries if isinstance(entries, list) else [entries]


def _section(tree: Tree, key: str) -> Entry:
    value = tree.get(key) if isinstance(tree, dict) else None
    return value if isinstance(value, dict) else {}


def _is_kind(kind: Tree, cluster: Cluster) -> bool:
    return isinstance(kind, str) and kind.lower() == cluster.kind
