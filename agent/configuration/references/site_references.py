"""Validation of `groups.*.sites` and the `sites` of the coordinator. Pure. It is imported only for a file that has one of them."""

from __future__ import annotations

import re
from collections.abc import Iterator

from agent.configuration.group_spec import coordinator_sites
from agent.configuration.model import Configuration, Group
from agent.configuration.parsing.document import Document, Path, Problem, dotted_path
from agent.configuration.parsing.error_messages import did_you_mean
from agent.configuration.references.gate_references import check_of, needs_in
from agent.configuration.sections.coordination import Cluster, Consul
from agent.decision.lease import Terms
from agent.toolkit.units import format_duration

SITE_PATTERN = r"[A-Za-z0-9][A-Za-z0-9._-]{0,62}"
"""Restrictive, because operators type the name and `--assume-down` separates names with commas."""
MAX_TAKEOVER_WAIT_S = 20.0
"""A site that cannot reach the other one stops promoting after about 50 s without a primary. A failover must finish well before that."""


def _sites_path(configuration: Configuration) -> Path:
    cluster = configuration.coordination.cluster
    return ("coordination", (cluster or Consul).kind, "sites")


def site_problems(configuration: Configuration, document: Document) -> Iterator[Problem]:
    sites = coordinator_sites(configuration)
    yield from _site_name_problems(configuration, document.names("nodes"))
    cluster = configuration.coordination.cluster
    if cluster is not None and sites:
        yield from _two_cluster_problems(cluster)
        yield from _node_site_problems(configuration, sites)
        yield from _gate_problems(configuration, sites)
        if configuration.api.peer_key_file is None and any(group.sites is not None for group in configuration.groups.values()):
            sentence = "two sites need api.peer_key_file, because the new primary tells the old site directly that the group has moved"
            yield Problem(_sites_path(configuration), sentence, (("api",),))
    for name, group in configuration.groups.items():
        base: Path = ("groups", name)
        if group.sites is None:
            yield from _missing_sites_problems(base, group, configuration) if sites else ()
        elif group.has_external_failover:
            yield Problem((*base, "sites"), f"{group.engine} manages failover for this group and knows no sites; remove this key")
        elif configuration.coordination.local is not None:
            yield Problem((*base, "sites"), "the local coordinator serves a single host; use Consul or etcd, or remove this key")
        elif sites:
            yield from _group_problems_with_two_clusters(base, group, configuration, sites)
        else:
            yield from _group_problems_with_one_cluster(base, group, configuration)


def _site_of_nodes(group: Group, configuration: Configuration) -> dict[str, str | None]:
    return {node: configuration.nodes[node].site for node in (*group.members, *group.witnesses) if node in configuration.nodes}


def _site_name_problems(configuration: Configuration, nodes: tuple[str, ...]) -> Iterator[Problem]:
    """Yield an error for each invalid site name, once per name.

    A site name is validated only if the site has its own coordinator or is used by a group with a `sites` section. Otherwise it is only a
    label.
    """
    paths: dict[str, Path] = {site: (*_sites_path(configuration), site) for site in coordinator_sites(configuration)}
    if not paths:
        for group in configuration.groups.values():
            if group.sites is None:
                continue
            for node, site in _site_of_nodes(group, configuration).items():
                if site is not None:
                    paths.setdefault(site, ("nodes", node, "site"))
    for site, path in paths.items():
        if re.fullmatch(SITE_PATTERN, site) is None:
            yield Problem(path, "expected a site name of letters, digits, dots, - and _ (at most 63, beginning with a letter or digit)")
        elif site in nodes:
            yield Problem(path, f"{site} is also the name of a node, and `--assume-down` takes both; rename the site")


def _unknown_site_message(site: str, configuration: Configuration) -> str:
    sites = coordinator_sites(configuration)
    label = f" {site}" if re.fullmatch(SITE_PATTERN, site) else ""
    return f"unknown site{label}{did_you_mean(site, sites)}; {dotted_path(_sites_path(configuration))} has {' and '.join(sites)}"


# ------------------------------------------------------------------ one coordinator


def _group_problems_with_one_cluster(base: Path, group: Group, configuration: Configuration) -> Iterator[Problem]:
    assert group.sites is not None
    for node, site in _site_of_nodes(group, configuration).items():
        if site is None:
            sentence = f"the node has no site, but group {base[1]} has `sites`; add the key site"
            yield Problem(("nodes", node), sentence, (("nodes", node, "site"),))
    if group.sites.first is not None:
        key = dotted_path(_sites_path(configuration))
        sentence = f"this key applies only if each site has its own {configuration.coordination.title}; remove it, or set {key}"
        yield Problem((*base, "sites", "first"), sentence, (("coordination",),))


# ------------------------------------------------------------------ a coordinator in each of two sites


def _two_cluster_problems(cluster: Cluster) -> Iterator[Problem]:
    assert cluster.sites is not None
    first_site, second_site = cluster.sites
    for url in sorted({*cluster.in_site(first_site).urls} & {*cluster.in_site(second_site).urls}):
        sentence = (
            f"{url} is also the {cluster.title} of {first_site}; each site needs its own cluster, "
            "at a URL that the nodes of both sites can reach"
        )
        yield Problem(("coordination", cluster.kind, "sites", second_site, "url"), sentence, (("coordination",),))
    if "url" in cluster.model_fields_set and all("url" in connection.model_fields_set for connection in cluster.sites.values()):
        yield Problem(("coordination", cluster.kind, "url"), "this key has no effect, because each site has its own url; remove it")


def _node_site_problems(configuration: Configuration, sites: tuple[str, ...]) -> Iterator[Problem]:
    """Yield an error for each node that is in neither of the two sites, and for a site without nodes.

    If several nodes name the same unknown site while one configured site has no nodes, the configured name is probably misspelt. That is
    reported once, instead of an error for each node.
    """
    used = {node.site for node in configuration.nodes.values() if node.site is not None}
    unused = [site for site in sites if site not in used]
    unknown = sorted(used - set(sites))
    is_misspelt = len(unused) == len(unknown) == 1 and sum(node.site in unknown for node in configuration.nodes.values()) > 1
    for site in unused if is_misspelt or not unknown else ():
        hint = did_you_mean(site, unknown) or "; set the key site of its nodes"
        yield Problem((*_sites_path(configuration), site), f"no node is in this site{hint}", (("nodes",),))
    for name, node in configuration.nodes.items():
        if node.site is None:
            sentence = f"the node has no site, so it has no {configuration.coordination.title}; add the key site, with {' or '.join(sites)}"
            yield Problem(("nodes", name), sentence, (("nodes", name, "site"),))
        elif node.site not in sites and not is_misspelt:
            yield Problem(("nodes", name, "site"), _unknown_site_message(node.site, configuration))


def _are_sites_known(configuration: Configuration, sites: tuple[str, ...]) -> bool:
    return {node.site for node in configuration.nodes.values()} == set(sites)


def _missing_sites_problems(base: Path, group: Group, configuration: Configuration) -> Iterator[Problem]:
    sites = coordinator_sites(configuration)
    if not group.has_external_failover and set(sites) <= {*_site_of_nodes(group, configuration).values()}:
        sentence = f"the group has nodes in both sites, which would each elect a leader; add `sites: {{first: {sites[0]}}}`"
        yield Problem(base, sentence, ((*base, "sites"),))


def _group_problems_with_two_clusters(base: Path, group: Group, configuration: Configuration, sites: tuple[str, ...]) -> Iterator[Problem]:
    assert group.sites is not None
    sites_path = (*base, "sites")
    first = group.sites.first
    if first is None:
        yield Problem(sites_path, f"the key first is required; set it to the site that has the primary now, {' or '.join(sites)}")
    elif first not in sites and not any(node.site == first for node in configuration.nodes.values()):
        yield Problem((*sites_path, "first"), _unknown_site_message(first, configuration))
    for key in ("sync_standby", "failover_delay"):
        if key in group.sites.model_fields_set:
            title = configuration.coordination.title
            sentence = f"this key applies only if all sites share one {title}; with two, only an operator moves the group"
            yield Problem((*sites_path, key), sentence)
    wait_s = Terms(group.lease.ttl, group.lease.fence_budget).takeover_wait_s
    if wait_s > MAX_TAKEOVER_WAIT_S:
        sentence = (
            f"with two sites, the wait for an expired lease (ttl + fence_budget + the clock margin) may be at most "
            f"{format_duration(MAX_TAKEOVER_WAIT_S)}, not {wait_s:.1f}s; lower ttl"
        )
        yield Problem((*base, "lease", "ttl"), sentence, ((*base, "lease"),))
    if not _are_sites_known(configuration, sites) or not group.members.keys() <= configuration.nodes.keys():
        return
    for site in sites:
        site_members = [candidacy for node, candidacy in group.candidacies.items() if configuration.nodes[node].site == site]
        if not any(candidacy.may_lead for candidacy in site_members):
            problem = "has no member" if not site_members else "has only members with nofailover or priority 0"
            yield Problem((*base, "members"), f"site {site} {problem}, so the group could never move there; add one that may lead")
        elif site == first and group.sync_timeout == "never" and sum(candidacy.may_be_synchronous for candidacy in site_members) < 2:
            sentence = (
                f"never needs two possible synchronous standbys in {site}, or commits would wait for ever; add one, or set a duration"
            )
            yield Problem((*base, "sync_timeout"), sentence, ((*base, "members"),))


def _gate_problems(configuration: Configuration, sites: tuple[str, ...]) -> Iterator[Problem]:
    """Check that each check of a gate runs in both sites, because results are shared only through the site's own coordinator."""
    if not _are_sites_known(configuration, sites):
        return
    for name, gate in configuration.gates.items():
        for check in sorted({check_of(need) for need in needs_in(gate)} & configuration.checks.keys()):
            on = configuration.checks[check].on
            sites_with_check = {configuration.nodes[node].site for node in on or () if node in configuration.nodes}
            for site in sorted(set(sites) - sites_with_check) if sites_with_check else ():
                sentence = f"no node of {site} runs check {check}, and each site evaluates gates by itself; add one to the check's `on`"
                yield Problem(("gates", name, "needs"), sentence, (("checks", check),))
