"""Fills in the connection settings of Consul checks and Consul routing from `coordination.consul`. Pure.

An entry without `url` inherits the URL, the token and the TLS keys. One that names a URL of the coordinator inherits only the TLS keys,
because it may rely on Consul's default token. Any other URL inherits nothing, so the token never reaches another server. If each site has
its own Consul, an entry without `url` uses that of the node's site.
"""

from __future__ import annotations

import copy
from collections.abc import Iterator, Mapping

from agent.configuration.document import Tree
from agent.configuration.model import Consul, ConsulConnection
from agent.configuration.validation import Section, validate

Entry = dict[str, Tree]


def with_consul_defaults(values: Entry, environment: Mapping[str, str], site: str | None = None) -> Entry:
    """Return a copy of the file's values with the Consul defaults for a node in `site`, or in the first site if none is given.

    If `coordination.consul` is invalid, nothing is inherited.
    """
    coordination = _section(values, "coordination")
    validated = validate(Consul, _section(coordination, "consul"), Section({}))
    consul = validated.model
    if "consul" not in coordination or consul is None or validated.problems:
        return values
    sites = sorted(consul.sites or [""], key=lambda name: name != site)  # the node's own site first
    consuls = [consul.in_site(name) for name in sites]
    if not all(connection.urls for connection in consuls):
        return values
    values = copy.deepcopy(values)
    for check in _section(values, "checks").values():
        if isinstance(check, dict) and _is_consul(check.get("type")):
            _inherit(check, consuls, consuls[0].urls[0])
    for routing in _routing_entries(values):
        for kind in ("consul_service", "traefik_consul", "dns"):
            entry = _section(routing, kind)
            if kind != "dns" or _is_consul(entry.get("provider")):
                has_token = kind == "dns" and bool(environment.get("CONSUL_HTTP_TOKEN"))
                _inherit(entry, consuls, list(consuls[0].urls), has_token=has_token)
    return values


def _inherit(entry: Entry, consuls: list[ConsulConnection], url: Tree, *, has_token: bool = False) -> None:
    """Add the coordinator's Consul connection settings (URL, token and TLS) to `entry`, where it does not set its own.

    `consuls[0]` is the Consul connection of the node's own site.
    """
    if "url" not in entry:
        entry["url"] = url
        local_consul = consuls[0]
        if not has_token:
            token = None if local_consul.token is None or local_consul.token_file is not None else local_consul.token.get_secret_value()
            _set_defaults(entry, token=token, token_file=local_consul.token_file)
    urls = entry["url"] if isinstance(entry["url"], list) else [entry["url"]]
    for consul in consuls:
        if all(isinstance(entry_url, str) and entry_url.rstrip("/") in consul.urls for entry_url in urls):
            if not consul.verify and "ca" not in entry:
                entry.setdefault("verify", False)
            _set_defaults(entry, ca=consul.ca or consul.ca_file)
            _set_defaults(entry, cert=consul.cert, key=consul.key)
            _set_defaults(entry, tls_server_name=consul.tls_server_name)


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


def _is_consul(kind: Tree) -> bool:
    return isinstance(kind, str) and kind.lower() == "consul"
