"""DNS names served by Consul: a service (NAME.service.consul), and a prepared query for it that has a TTL (NAME.query.consul).

The service is registered on its own node, `quorate`, which no Consul agent manages. It therefore has one location whichever node leads, and
is updated in one transaction. The transaction compares the index that was read, so an old leader's change fails completely. The epoch is
stored in the service's metadata.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, ClassVar, Literal

from pydantic import BaseModel

from actions.base import ActionError, Guard
from actions.dns.http_api import HttpApi
from actions.dns.options import DnsOptions
from actions.dns.zone import addresses_of
from actions.endpoint import EndpointState, Leader, LeaderEndpoint, Overtaken
from actions.proxies.consul_client import token_header
from actions.proxies.options import ConsulAccess

NODE = "quorate"
NODE_ADDRESS = "127.0.0.1"
"""A placeholder that clients never receive, because each service has its own address."""
TAG = "quorate"
"""Distinguishes quorate's instances from others of the same service. The prepared query returns only instances with this tag."""
EPOCH = "quorate-epoch"
LEADER = "quorate-node"
"""The keys in the service's metadata."""
CONFLICT = 409


class ConsulOptions(DnsOptions, ConsulAccess):
    """Options for a service and a prepared query in Consul's catalogue: NAME.query.consul and NAME.service.consul."""

    provider: Literal["consul"]
    site: str | None = None
    """Only a leader in this site updates it. Default: every leader."""


@dataclass(frozen=True, slots=True)
class Instance:
    """One address of a service. The first instance, whose ID is the service name, holds the epoch that an update compares."""

    identity: str
    address: str
    port: int
    epoch: int | None
    node: str
    index: int = 0


class ConsulName(LeaderEndpoint[ConsulOptions]):
    """Updates one or more names in Consul's DNS."""

    kind: ClassVar[str] = "consul"
    options_model: ClassVar[type[BaseModel]] = ConsulOptions
    leads_by: ClassVar[str] = "a name in Consul's DNS: NAME.query.consul and NAME.service.consul"
    example: ClassVar[str] = """\
- dns:
    provider: consul            # NAME.query.consul and NAME.service.consul
    name: db                    # this key, and those below without a comment, work as for rfc2136
    ttl: 5                      # the TTL of NAME.query.consul
    addresses: {}
    url: http://127.0.0.1:8500  # or a list; default: the URLs, token and TLS keys of coordination.consul
    token: secret               # prefer token_file
    token_file: /etc/quorate/consul-dns.token   # or CONSUL_HTTP_TOKEN; needs write on node quorate, service and query NAME
    ca: /etc/quorate/tls/ca.pem # and the other TLS keys, as for the http check
    site: dfw                   # only a leader in this site updates it; default: every leader
"""

    def __init__(self, options: ConsulOptions) -> None:
        super().__init__(options)
        self._api = HttpApi("Consul", options.url, lambda: token_header(options, "CONSUL_HTTP_TOKEN"), options.client_tls)

    @property
    def name(self) -> str:
        return f"dns {self._options.names[0]}.query.consul (consul)"

    async def read_state(self, leader: Leader) -> EndpointState:
        epochs: list[int] = []
        wrong = ""
        queries = await self._queries()
        for name in self._options.names:
            found = await self._instances(name)
            epochs += [each.epoch for each in found if each.epoch is not None]
            if _places(found) != _places(self._wanted(name, leader)):
                wrong = wrong or f"{name} points to {', '.join(each.address for each in found) or 'nothing'} instead of {leader.node}"
            elif not self._is_right(queries.get(name), name):
                wrong = wrong or f"the prepared query {name} {'has a different definition' if name in queries else 'does not exist'}"
        return EndpointState(not wrong, max(epochs, default=None), wrong or f"{self.name} points to {leader.node}")

    async def update(self, leader: Leader, guard: Guard) -> None:
        found = {name: await self._instances(name) for name in self._options.names}
        _refuse_older(self.name, leader, found)
        operations = [operation for name, instances in found.items() for operation in self._moves(name, instances, leader)]
        if operations:
            guard.permit()
            node = {"Node": {"Verb": "set", "Node": {"Node": NODE, "Address": NODE_ADDRESS, "Meta": {"external-node": "true"}}}}
            said = await self._api.ask("PUT", "/v1/txn", [node, *operations])
            if said.status == CONFLICT:
                _refuse_older(self.name, leader, {name: await self._instances(name) for name in found})
                raise ActionError(f"cannot update {self.name}: another client changed it concurrently, or the token lacks write permission")
            if not isinstance(said.body, dict) or said.body.get("Errors"):
                raise ActionError(f"Consul rejected the update with HTTP {said.status}")
        await self._mend_queries(guard)

    async def close(self) -> None:
        await self._api.close()

    # ------------------------------------------------------------------ the service

    async def _instances(self, name: str) -> tuple[Instance, ...]:
        said = await self._api.want("GET", f"/v1/catalog/service/{name}", query={"consistent": ""})
        if not isinstance(said, list):
            raise ActionError("Consul sent an invalid response")
        return tuple(_instance(each) for each in said if each["Node"] == NODE)

    def _wanted(self, name: str, leader: Leader) -> tuple[Instance, ...]:
        addresses = sorted(address for values in addresses_of(self._options, leader).values() for address in values)
        return tuple(
            Instance(f"{name}-{number}" if number else name, address, leader.port or 0, leader.epoch, leader.node)
            for number, address in enumerate(addresses)
        )

    def _moves(self, name: str, found: tuple[Instance, ...], leader: Leader) -> list[dict[str, object]]:
        """Return the transaction operations that reconcile the instances of one name; empty if they are already correct."""
        wanted = self._wanted(name, leader)
        if _places(found) == _places(wanted):
            return []
        kept = {each.identity for each in wanted}
        index = next((each.index for each in found if each.identity == name), 0)
        puts = [_operation("set" if each.identity != name else "cas", name, each, index) for each in wanted]
        return puts + [_operation("delete", name, each, 0) for each in found if each.identity not in kept]

    # ------------------------------------------------------------------ the prepared query

    async def _queries(self) -> dict[str, dict[str, Any]]:
        said = await self._api.want("GET", "/v1/query")
        return {each["Name"]: each for each in said or () if each.get("Name")}

    def _query(self, name: str) -> dict[str, Any]:
        return {"Name": name, "Service": {"Service": name, "Tags": [TAG], "OnlyPassing": True}, "DNS": {"TTL": f"{self._options.ttl}s"}}

    def _is_right(self, found: Mapping[str, Any] | None, name: str) -> bool:
        wanted = self._query(name)
        if found is None or found["DNS"] != wanted["DNS"]:
            return False
        return all(found["Service"].get(key) == value for key, value in wanted["Service"].items())

    async def _mend_queries(self, guard: Guard) -> None:
        queries = await self._queries()
        for name in self._options.names:
            there = queries.get(name)
            if not self._is_right(there, name):
                guard.permit()
                where = ("POST", "/v1/query") if there is None else ("PUT", f"/v1/query/{there['ID']}")
                await self._api.want(*where, self._query(name))


def _places(instances: tuple[Instance, ...]) -> set[tuple[str, str, int, int | None, str]]:
    return {(each.identity, each.address, each.port, each.epoch, each.node) for each in instances}


def _instance(said: Mapping[str, Any]) -> Instance:
    meta = said.get("ServiceMeta") or {}
    epoch = str(meta.get(EPOCH, ""))
    number = int(epoch) if epoch.isascii() and epoch.isdigit() else None
    return Instance(said["ServiceID"], said["ServiceAddress"], said["ServicePort"], number, str(meta.get(LEADER, "")), said["ModifyIndex"])


def _operation(verb: str, name: str, instance: Instance, index: int) -> dict[str, object]:
    service = {
        "ID": instance.identity,
        "Service": name,
        "Address": instance.address,
        "Port": instance.port,
        "Tags": [TAG],
        "Meta": {EPOCH: str(instance.epoch or 0), LEADER: instance.node},
        "ModifyIndex": index,
    }
    return {"Service": {"Verb": verb, "Node": NODE, "Service": service}}


def _refuse_older(signpost: str, leader: Leader, found: Mapping[str, tuple[Instance, ...]]) -> None:
    newest = max((each for instances in found.values() for each in instances), key=lambda each: each.epoch or 0, default=None)
    if newest is not None and newest.epoch is not None and newest.epoch > leader.epoch:
        raise Overtaken(
            f"{signpost} was already updated by {newest.node} in epoch {newest.epoch}, which is newer than epoch {leader.epoch}"
        )
