"""Validation of the section `coordination` that concerns more than one key. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from agent.configuration.parsing.document import Path, Problem
from agent.configuration.sections.coordination import Cluster, Coordination


def coordination_problems(coordination: Coordination) -> Iterator[Problem]:
    cluster = coordination.cluster
    kinds = [kind for kind, section in coordination if section is not None]
    if len(kinds) > 1:
        yield Problem(("coordination",), f"{' and '.join(kinds)} are mutually exclusive; set exactly one of them")
    elif cluster is not None and cluster.sites:
        for site, site_connection in cluster.sites.items():
            for problem in _connection_problems((), cluster.in_site(site)):
                base = ("coordination", cluster.kind, *(("sites", site) if problem.path[0] in site_connection.model_fields_set else ()))
                yield Problem((*base, *problem.path), problem.sentence, (("coordination",),))
    elif cluster is not None:
        yield from _connection_problems(("coordination", cluster.kind), cluster)
    elif not kinds:
        sentence = "no coordinator is configured; set consul.url, etcd.url or, for a single host, local.path"
        yield Problem(("coordination",), sentence)


def coordination_warnings(coordination: Coordination) -> Iterator[str]:
    """Yield the mistakes that a release has accepted, and that therefore do not prevent the agent's start."""
    consul = coordination.consul
    if consul is not None and not {".", ".."}.isdisjoint(consul.prefix.split("/")):
        yield "coordination.consul.prefix: Consul cannot read keys with a part . or .., so no group would get a leader; remove that part"


def _connection_problems(base: Path, cluster: Cluster) -> Iterator[Problem]:
    secret, _ = cluster.secret_keys
    if not cluster.urls:
        yield Problem((*base, "url"), f"the list is empty; remove the key to use {type(cluster).model_fields['url'].default}")
        return
    for index, url in enumerate(cluster.urls):
        if url in cluster.urls[:index]:
            yield Problem((*base, "url", index), "duplicate URL")
        elif url.split(":")[0] != cluster.urls[0].split(":")[0]:
            sentence = f"all URLs must use the same scheme (http or https), because the {secret} is sent to each of them"
            yield Problem((*base, "url", index), sentence)
    yield from _credential_problems(base, cluster)


def _credential_problems(base: Path, cluster: Cluster) -> Iterator[Problem]:
    secret, secret_file = cluster.secret_keys
    keys = {key for key, value in cluster if value is not None}
    if keys >= {secret, secret_file}:
        yield Problem((*base, secret), f"{secret} and {secret_file} are mutually exclusive")
    if keys >= {"ca", "ca_file"}:
        yield Problem((*base, "ca_file"), "ca_file is an earlier name of ca; set only one of them")
    if "user" in keys and keys.isdisjoint(cluster.secret_keys):
        yield Problem((*base, "user"), "a user needs a password; add password_file", ((*base, secret), (*base, secret_file)))
    for name in sorted(keys & {"password", "password_file"}) if "user" not in keys else ():
        yield Problem((*base, name), "a password needs a user; add the key user", ((*base, "user"),))
    if all(url.startswith("http:") for url in cluster.urls):
        for name in ("ca", "ca_file", "cert", "key"):
            if name in keys:
                yield Problem((*base, name), "this key requires an https URL", ((*base, "url"), (*base, "sites")))
