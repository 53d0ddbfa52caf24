"""Route clients to the leader through Consul's catalogue: a service with exactly one instance, resolved as NAME.service.consul.

The instance is registered on its own node, which no Consul agent manages, because an agent removes what it did not register itself. It is
written by compare-and-set with the leader's epoch in its metadata, so a newer epoch wins. Consul's DNS may answer from a partitioned server
(`allow_stale`, on by default) and return the old leader for a while, so the service itself must still be fenced.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated, Any, ClassVar, Final

from pydantic import BaseModel, Field

from actions.base import ActionError, Guard
from actions.consul_client import UNUSED_INDEX, ConsulRoutingClient
from actions.endpoint import EndpointState, Leader, LeaderEndpoint
from actions.proxies.common import UpdateMark, check_epoch, port_of, retry_cas
from actions.proxies.options import ConsulConfig, Port
from agent.toolkit.clients.consul_api import Operation
from agent.toolkit.hosts import with_port

TAG: Final = "primary"


class ConsulServiceOptions(ConsulConfig):
    """Options for a Consul service whose only instance is the leader."""

    name: Annotated[str, Field(pattern=r"^[A-Za-z0-9]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?$")]
    """The service name, which must be a valid DNS label. Clients resolve NAME.service.consul or primary.NAME.service.consul."""
    port: Port | None = None
    """The port to register. Defaults to the port of the group's service."""


@dataclass(frozen=True, slots=True)
class ServiceInstance:
    """The instance that quorate registered in the catalogue. `index` is 0 if there is none."""

    index: int = 0
    address: str = ""
    tags: tuple[str, ...] = ()
    mark: UpdateMark | None = None


class ConsulServiceEndpoint(LeaderEndpoint[ConsulServiceOptions]):
    """Updates one service in Consul's catalogue."""

    kind: ClassVar[str] = "consul_service"
    options_model: ClassVar[type[BaseModel]] = ConsulServiceOptions
    description: ClassVar[str] = "a service in Consul's catalogue, resolved as NAME.service.consul"
    example: ClassVar[str] = """\
- consul_service:               # a Consul service whose only instance is the leader: NAME.service.consul
    name: pg-main
    port: 5432                  # default: the port of the group's service
    url: http://127.0.0.1:8500  # or a list; default: the URLs, token and TLS keys of coordination.consul
    token: secret               # prefer token_file
    token_file: /etc/quorate/consul-signposts.token   # config/consul/signposts.hcl lists the permissions
    ca: /etc/quorate/consul-ca.pem   # and the other TLS keys, as for the http check
    timeout: 2s                 # a server that does not respond in time is retried at the next poll
    site: dfw                   # only a leader in this site updates it; default: every leader
"""

    def __init__(self, options: ConsulServiceOptions) -> None:
        super().__init__(options)
        self._node = f"quorate-{options.name}"
        self._client = ConsulRoutingClient(options, options.timeout)

    @property
    def name(self) -> str:
        return f"consul_service {self._options.name}"

    async def read_state(self, leader: Leader) -> EndpointState:
        instance, other_nodes = await self._read()
        epoch = None if instance.mark is None else instance.mark.epoch
        if other_nodes:
            return EndpointState(is_current=False, epoch=epoch, sentence=self._foreign_instances_message(other_nodes))
        is_current = self._is_current(instance, leader)
        return EndpointState(is_current, epoch, f"Consul service {self._options.name} points to {instance.address or 'nothing'}")

    async def update(self, leader: Leader, guard: Guard) -> None:
        if other_nodes := await retry_cas(lambda: self._update_once(leader, guard), f"Consul service {self._options.name}"):
            raise ActionError(self._foreign_instances_message(other_nodes))

    async def verify_access(self, candidate: Leader) -> None:
        await self._client.verify_write(self._registration(candidate, UNUSED_INDEX))

    async def _update_once(self, leader: Leader, guard: Guard) -> tuple[str, ...]:
        """Update the instance if necessary, and return the other nodes that have a service of the same name."""
        instance, other_nodes = await self._read()
        check_epoch(leader, instance.mark, f"Consul service {self._options.name}")
        if not self._is_current(instance, leader):
            guard.permit()
            await self._client.write(self._registration(leader, instance.index))
        return other_nodes

    async def _read(self) -> tuple[ServiceInstance, tuple[str, ...]]:
        """Return quorate's instance, and the other nodes that have a service of the same name."""
        entries = await self._client.instances(self._options.name)
        instance = next((entry for entry in entries if entry["Node"] == self._node), None)
        other_nodes = tuple(sorted({str(entry["Node"]) for entry in entries} - {self._node}))
        return (ServiceInstance() if instance is None else _parse_instance(instance)), other_nodes

    def _is_current(self, instance: ServiceInstance, leader: Leader) -> bool:
        address = with_port(leader.address, port_of(leader, self._options.port))
        return (instance.address, instance.tags, instance.mark) == (address, (TAG,), UpdateMark.of(leader))

    def _foreign_instances_message(self, other_nodes: tuple[str, ...]) -> str:
        return (
            f"Consul service {self._options.name} also routes clients to instances that quorate did not register, "
            f"on {', '.join(other_nodes)}"
        )

    def _registration(self, leader: Leader, index: int) -> tuple[Operation, ...]:
        """Return the operations that register the node and its service, provided that the service still has `index`."""
        mark = {"group": leader.group, "epoch": str(leader.epoch), "node": leader.node}
        service = {
            "ID": self._options.name,
            "Service": self._options.name,
            "Tags": [TAG],
            "Address": leader.address,
            "Port": port_of(leader, self._options.port),
            "Meta": mark,
            "ModifyIndex": index,
        }
        node = {"Node": self._node, "Address": leader.address, "Meta": {"external-node": "true"}}
        return (
            {"Node": {"Verb": "set", "Node": node}},
            {"Service": {"Verb": "cas", "Node": self._node, "Service": service}},
        )


def _parse_instance(raw: dict[str, Any]) -> ServiceInstance:
    meta = raw["ServiceMeta"] or {}
    epoch = str(meta.get("epoch", ""))
    mark = UpdateMark(str(meta.get("group")), int(epoch), str(meta.get("node"))) if epoch.isdecimal() else None
    address = with_port(str(raw["ServiceAddress"]), int(raw["ServicePort"]))
    return ServiceInstance(int(raw["ModifyIndex"]), address, tuple(raw["ServiceTags"] or ()), mark)
