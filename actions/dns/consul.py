"""DNS names served by Consul: a service (NAME.service.consul), and a prepared query for it that has a TTL (NAME.query.consul).

The service is registered on its own node, `quorate`, which no Consul agent manages. It therefore has one location whichever node leads, and
is updated in one transaction. The transaction compares the index that was read, so an old leader's change fails completely. The epoch is
stored in the service's metadata.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, ClassVar, Literal

from pydantic import BaseModel

from actions.base import ActionError, Guard
from actions.consul_client import UNUSED_INDEX, ConsulRoutingClient
from actions.dns.http_api import REQUEST_TIMEOUT_S
from actions.dns.name_servers import NameServers, served_state
from actions.dns.options import DnsOptions, Server
from actions.dns.records import RecordKey, Records
from actions.dns.zone import DnsName, leader_addresses
from actions.endpoint import EndpointState, Leader, Superseded
from actions.proxies.common import CasConflict
from actions.proxies.options import ConsulAccess
from agent.toolkit.clients.consul_api import Operation
from agent.toolkit.text import clean

NODE = "quorate"
NODE_ADDRESS = "127.0.0.1"
"""A placeholder that clients never receive, because each service has its own address."""
TAG = "quorate"
"""Distinguishes quorate's instances from others of the same service. The prepared query returns only instances with this tag."""
EPOCH_KEY = "quorate-epoch"
LEADER_KEY = "quorate-node"
"""The keys in the service's metadata."""
SET_NODE: Operation = {"Node": {"Verb": "set", "Node": {"Node": NODE, "Address": NODE_ADDRESS, "Meta": {"external-node": "true"}}}}


class ConsulOptions(DnsOptions, ConsulAccess):
    """Options for a service and a prepared query in Consul's catalogue: NAME.query.consul and NAME.service.consul."""

    provider: Literal["consul"]
    site: str | None = None
    """Only a leader in this site updates it. Default: every leader."""
    name_servers: tuple[Server, ...] = ()
    """The DNS interfaces of Consul at which NAME.query.consul is verified, such as 127.0.0.1:8600. Without any, it is unverified."""


@dataclass(frozen=True, slots=True)
class ServiceInstance:
    """One address of a service. The first instance, whose ID is the service name, holds the epoch that an update compares."""

    service_id: str
    address: str
    port: int
    epoch: int | None
    node: str
    index: int = 0


class ConsulName(DnsName[ConsulOptions]):
    """Updates one or more names in Consul's DNS."""

    kind: ClassVar[str] = "consul"
    options_model: ClassVar[type[BaseModel]] = ConsulOptions
    description: ClassVar[str] = "a name in Consul's DNS: NAME.query.consul and NAME.service.consul"
    example: ClassVar[str] = """\
- dns:
    provider: consul            # NAME.query.consul and NAME.service.consul
    name: db                    # this key, and those below without a comment, work as for rfc2136
    ttl: 5                      # the TTL of NAME.query.consul
    addresses: {}
    name_servers: ["127.0.0.1:8600"]   # where NAME.query.consul is verified; default: only in the catalogue
    url: http://127.0.0.1:8500  # or a list; default: the URLs, token and TLS keys of coordination.consul
    token: secret               # prefer token_file
    token_file: /etc/quorate/consul-dns.token   # or CONSUL_HTTP_TOKEN; needs write on node quorate, service and query NAME
    ca: /etc/quorate/tls/ca.pem # and the other TLS keys, as for the http check
    site: dfw                   # only a leader in this site updates it; default: every leader
"""

    def __init__(self, options: ConsulOptions) -> None:
        super().__init__(options)
        self._client = ConsulRoutingClient(options, REQUEST_TIMEOUT_S, variable="CONSUL_HTTP_TOKEN", accepts_filtered=True)
        self._name_servers = NameServers("consul", options.name_servers)

    @property
    def name(self) -> str:
        return f"dns {self._options.names[0]}.query.consul (consul)"

    async def read_state(self, leader: Leader) -> EndpointState:
        epochs: list[int] = []
        problem = ""
        queries = await self._client.queries()
        for name in self._options.names:
            current = await self._read_instances(name)
            epochs += [instance.epoch for instance in current if instance.epoch is not None]
            if _comparable(current) != _comparable(self._desired_instances(name, leader)):
                problem = (
                    problem
                    or f"{name} points to {', '.join(instance.address for instance in current) or 'nothing'} instead of {leader.node}"
                )
            elif not self._is_query_correct(queries.get(name), name):
                problem = problem or f"the prepared query {name} {'has a different definition' if name in queries else 'does not exist'}"
        state = EndpointState(not problem, max(epochs, default=None), problem or f"{self.name} points to {leader.node}")
        if problem:
            return state
        targets = leader_addresses(self._options, leader)
        desired = {
            RecordKey(f"{name}.query.consul", kind): Records(values, None) if values else None
            for name in self._options.names
            for kind, values in targets.items()
        }
        state = served_state(state, await self._name_servers.ask(tuple(desired)), desired)
        return replace(state, problem=await self._other_instances(leader)) if state.is_current else state

    async def preview(self, members: Sequence[Leader]) -> list[str]:
        changes = []
        queries = await self._client.queries()
        for name in self._options.names:
            if not await self._read_instances(name):
                addresses = ", ".join(instance.address for instance in self._desired_instances(name, members[0]))
                changes.append(f"register the service {name} at {addresses}")
            if not self._is_query_correct(queries.get(name), name):
                changes.append(f"{'replace' if name in queries else 'create'} the prepared query {name}")
        return changes

    async def update(self, leader: Leader, guard: Guard) -> None:
        current = {name: await self._read_instances(name) for name in self._options.names}
        _check_epoch(self.name, leader, current)
        operations = [operation for name, instances in current.items() for operation in self._service_operations(name, instances, leader)]
        if operations:
            guard.permit()
            try:
                await self._client.write([SET_NODE, *operations])
            except CasConflict:
                _check_epoch(self.name, leader, {name: await self._read_instances(name) for name in current})
                raise ActionError(f"cannot update {self.name}: another client changed it concurrently") from None
        await self._reconcile_queries(guard)

    async def verify_access(self, candidate: Leader) -> None:
        names = self._options.names
        operations = [_operation("cas", name, self._desired_instances(name, candidate)[0], UNUSED_INDEX) for name in names]
        await self._client.verify_write([SET_NODE, *operations])

    # ------------------------------------------------------------------ the service

    async def _read_instances(self, name: str) -> tuple[ServiceInstance, ...]:
        return tuple(_parse_instance(entry) for entry in await self._client.instances(name) if entry["Node"] == NODE)

    async def _other_instances(self, leader: Leader) -> str:
        """Describe the addresses besides the leader's that NAME.service.consul returns. It omits instances with a critical check."""
        for name in self._options.names:
            expected = {instance.address for instance in self._desired_instances(name, leader)}
            others = [
                f"{address} (node {entry['Node']['Node']})"
                for entry in await self._client.health(name)
                if entry["Node"]["Node"] != NODE
                and (address := entry["Service"]["Address"] or entry["Node"]["Address"]) not in expected
                and all(check["Status"] != "critical" for check in entry["Checks"] or ())
            ]
            if others:
                return clean(f"{name}.service.consul also returns instances that quorate did not register: {', '.join(sorted(others))}")
        return ""

    def _desired_instances(self, name: str, leader: Leader) -> tuple[ServiceInstance, ...]:
        addresses = sorted(address for values in leader_addresses(self._options, leader).values() for address in values)
        return tuple(
            ServiceInstance(f"{name}-{number}" if number else name, address, leader.port or 0, leader.epoch, leader.node)
            for number, address in enumerate(addresses)
        )

    def _service_operations(self, name: str, current: tuple[ServiceInstance, ...], leader: Leader) -> list[Operation]:
        """Return the transaction operations that reconcile the instances of one name; empty if they are already correct."""
        desired = self._desired_instances(name, leader)
        if _comparable(current) == _comparable(desired):
            return []
        desired_ids = {instance.service_id for instance in desired}
        index = next((instance.index for instance in current if instance.service_id == name), 0)
        puts = [_operation("set" if instance.service_id != name else "cas", name, instance, index) for instance in desired]
        return puts + [_operation("delete", name, instance, 0) for instance in current if instance.service_id not in desired_ids]

    # ------------------------------------------------------------------ the prepared query

    def _desired_query(self, name: str) -> dict[str, Any]:
        return {"Name": name, "Service": {"Service": name, "Tags": [TAG], "OnlyPassing": True}, "DNS": {"TTL": f"{self._options.ttl}s"}}

    def _is_query_correct(self, current: Mapping[str, Any] | None, name: str) -> bool:
        desired = self._desired_query(name)
        if current is None or current["DNS"] != desired["DNS"]:
            return False
        return all(current["Service"].get(key) == value for key, value in desired["Service"].items())

    async def _reconcile_queries(self, guard: Guard) -> None:
        queries = await self._client.queries()
        for name in self._options.names:
            existing = queries.get(name)
            if not self._is_query_correct(existing, name):
                guard.permit()
                await self._client.save_query(None if existing is None else existing["ID"], self._desired_query(name))


def _comparable(instances: tuple[ServiceInstance, ...]) -> set[tuple[str, str, int, int | None, str]]:
    return {(instance.service_id, instance.address, instance.port, instance.epoch, instance.node) for instance in instances}


def _parse_instance(entry: Mapping[str, Any]) -> ServiceInstance:
    meta = entry.get("ServiceMeta") or {}
    epoch = str(meta.get(EPOCH_KEY, ""))
    number = int(epoch) if epoch.isascii() and epoch.isdigit() else None
    return ServiceInstance(
        entry["ServiceID"], entry["ServiceAddress"], entry["ServicePort"], number, str(meta.get(LEADER_KEY, "")), entry["ModifyIndex"]
    )


def _operation(verb: str, name: str, instance: ServiceInstance, index: int) -> Operation:
    service = {
        "ID": instance.service_id,
        "Service": name,
        "Address": instance.address,
        "Port": instance.port,
        "Tags": [TAG],
        "Meta": {EPOCH_KEY: str(instance.epoch or 0), LEADER_KEY: instance.node},
        "ModifyIndex": index,
    }
    return {"Service": {"Verb": verb, "Node": NODE, "Service": service}}


def _check_epoch(endpoint: str, leader: Leader, current: Mapping[str, tuple[ServiceInstance, ...]]) -> None:
    newest = max(
        (instance for instances in current.values() for instance in instances), key=lambda instance: instance.epoch or 0, default=None
    )
    if newest is not None and newest.epoch is not None and newest.epoch > leader.epoch:
        raise Superseded(
            f"{endpoint} was already updated by {newest.node} in epoch {newest.epoch}, which is newer than epoch {leader.epoch}"
        )
