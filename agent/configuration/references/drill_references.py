"""Cross-validation of a group's `client` and `drills` sections. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from agent.configuration.model import Configuration, Group
from agent.configuration.parsing.document import Document, Path, Problem
from agent.configuration.parsing.error_messages import did_you_mean
from agent.configuration.sections.client import Client
from agent.configuration.sections.drills import Drills
from agent.decision.group import Durability

_REDIS_KEYS = ("host", "port", "user", "password_file", "tls")
CLIENT_KEYS: Mapping[str, tuple[str, ...]] = {
    "postgres": ("dsn", "password_file", "query"),
    "redis": _REDIS_KEYS,
    "sentinel": _REDIS_KEYS,
    "service": ("url", "tls"),
}
"""The keys of a client for each engine. The first is required."""


def validate_drills(configuration: Configuration, document: Document) -> Iterator[Problem]:
    """Yield an error for each client or drill that could never work as configured."""
    gates = document.names("gates")
    for name, group in configuration.groups.items():
        drills = group.drills
        base = ("groups", name, "drills")
        if group.client is not None:
            yield from _client_problems(("groups", name, "client"), group.client, group.engine)
        if drills is None:
            continue
        if drills.only_while is not None and drills.only_while not in gates:
            yield Problem((*base, "only_while"), f"unknown gate {drills.only_while}{did_you_mean(drills.only_while, gates)}")
        if "restore" in drills.model_fields_set and group.backups is None:
            yield Problem(
                (*base, "restore"), "the restore drill requires a `backups` section in this group", (("groups", name, "backups"),)
            )
        for key in sorted({"database", "sql"} & drills.restore.model_fields_set) if group.engine == "redis" else ():
            yield Problem((*base, "restore", key), "only engine postgres supports this key; remove it")
        if drills.client is not None:
            yield from _client_problems((*base, "client"), drills.client, group.engine)
        yield from _failover_drill_problems(base, drills, group)
        hosts = {node.address for node_name, node in configuration.nodes.items() if node_name in group.members}
        if drills.switchover.schedule and group.has_external_failover and configuration.coordination.local and len(hosts) > 1:
            sentence = "with a local coordinator, every host would run this drill by itself; use Consul or etcd, or run it by command"
            yield Problem((*base, "switchover", "schedule"), sentence)


def _client_problems(base: Path, client: Client, engine: str) -> Iterator[Problem]:
    keys = CLIENT_KEYS[engine]
    unsupported_keys = [key for key in Client.model_fields if getattr(client, key) is not None and key not in keys]
    for key in unsupported_keys:
        yield Problem((*base, key), f"this key does not apply to engine {engine}, whose client has the keys {', '.join(keys)}")
    if getattr(client, keys[0]) is None and not unsupported_keys:
        yield Problem(base, f"{keys[0]} is required for engine {engine}", ((*base, keys[0]),))


def _failover_drill_problems(base: Path, drills: Drills, group: Group) -> Iterator[Problem]:
    if "rehearsal" in drills.model_fields_set and group.sites is None:
        yield Problem((*base, "rehearsal"), "the rehearsal requires a `sites` section in this group", ((*base[:2], "sites"),))
    if group.has_external_failover and "kill" in drills.model_fields_set:
        yield Problem((*base, "kill"), "quorate does not control the servers of a Sentinel group, so it has no kill drill; remove this key")
    elif drills.kill.schedule and group.engine != "service" and group.durability is Durability.ASYNC and not drills.kill.allow_data_loss:
        sentence = "replication is asynchronous, so this drill can lose real writes; set allow_data_loss: true, or remove the schedule"
        yield Problem((*base, "kill", "schedule"), sentence, ((*base[:2], "durability"), (*base, "kill", "allow_data_loss")))
    if (drills.switchover.schedule or drills.kill.schedule) and group.drill_client is None and group.engine not in ("postgres", "redis"):
        sentence = (
            f"a scheduled drill of engine {group.engine} requires client.{CLIENT_KEYS[group.engine][0]}, the address that clients use"
        )
        yield Problem(base, sentence, ((*base, "client"), (*base[:2], "client")))
