"""Sends an address to the leader's EC2 instance: an Elastic IP by its association, or any other by a route in the VPC's route tables.

The target is the instance's primary network interface.
"""

from __future__ import annotations

import abc
import contextlib
from ipaddress import ip_network
from typing import Any, ClassVar

from actions.aws_client import AwsClient
from actions.base import ActionError, Guard
from actions.clouds.floating_ip import FloatingIp
from actions.endpoint import EndpointState, Leader
from actions.vip.interfaces import Address
from actions.vip.options import AwsOptions

Change = tuple[str, dict[str, object]]
"""The name of an operation, and its parameters."""


class _DryRunSucceeded(ActionError):
    """EC2 reports a permitted dry run as an error."""


class _Ec2Client(AwsClient):
    service: ClassVar[str] = "ec2"
    title: ClassVar[str] = "EC2"

    async def request(self, operation: str, **parameters: object) -> Any:
        return await self.call(lambda client: getattr(client, operation)(**parameters))

    def rejection(self, code: str, error: Any) -> Exception:
        return _DryRunSucceeded() if code == "DryRunOperation" else super().rejection(code, error)


class AwsAddress(FloatingIp[AwsOptions]):
    """One address in one region."""

    kind: ClassVar[str] = "aws"

    def __init__(self, options: AwsOptions, address: Address) -> None:
        super().__init__(options, address)
        self._client = _Ec2Client(options.region, options.profile, options.endpoint_url)
        self._interface_ids: dict[str, str] = {}
        self._accepted_epoch: int | None = None
        """The epoch of an update that has not been seen to take effect."""

    @abc.abstractmethod
    async def _other_targets(self, interface_id: str) -> str:
        """Return a sentence that says where the address goes, or "" if it goes only to this interface."""

    @abc.abstractmethod
    async def _changes(self, interface: dict[str, Any]) -> list[Change]:
        """Return the requests that send the address to the interface. Raises ActionError if that would damage something else."""

    async def read_state(self, leader: Leader) -> EndpointState:
        interface_id = self._interface_ids.get(leader.node) or (await self._interface_of(leader.node))["NetworkInterfaceId"]
        if sentence := await self._other_targets(interface_id):
            note = ", although AWS has accepted the change" if self._accepted_epoch == leader.epoch else ""
            return EndpointState(is_current=False, sentence=f"{sentence}{note}")
        self._accepted_epoch = None
        return EndpointState(is_current=True)

    async def update(self, leader: Leader, guard: Guard) -> None:
        for operation, parameters in await self._changes(await self._interface_of(leader.node)):
            guard.permit()
            await self._client.request(operation, **parameters)
        self._accepted_epoch = leader.epoch

    async def verify_access(self, candidate: Leader) -> None:
        """Send the requests of an update as a dry run."""
        interface = await self._interface_of(candidate.node)
        if self._options.route_tables and interface["SourceDestCheck"]:
            raise ActionError(f"{self._options.instances[candidate.node]} would drop the packets; disable its source/destination check")
        for operation, parameters in await self._changes(interface):
            with contextlib.suppress(_DryRunSucceeded):
                await self._client.request(operation, DryRun=True, **parameters)

    async def close(self) -> None:
        await self._client.close()

    async def _interface_of(self, node: str) -> dict[str, Any]:
        instance = self._options.instances[node]
        response = await self._client.request(
            "describe_network_interfaces", Filters=[{"Name": "attachment.instance-id", "Values": [instance]}]
        )
        interfaces: list[dict[str, Any]] = response["NetworkInterfaces"]
        for interface in interfaces:
            if interface["Attachment"]["DeviceIndex"] == 0:
                self._interface_ids[node] = interface["NetworkInterfaceId"]
                return interface
        raise ActionError(f"the account has no instance {instance} in {self._options.region}")


class ElasticIp(AwsAddress):
    """An Elastic IP, which AWS translates to the instance's primary private address."""

    async def _other_targets(self, interface_id: str) -> str:
        response = await self._client.request("describe_addresses", Filters=[{"Name": "public-ip", "Values": [str(self._address)]}])
        own = self._own(response["Addresses"])
        if own.get("NetworkInterfaceId") == interface_id:
            return ""
        target = own.get("InstanceId") or own.get("NetworkInterfaceId")
        return f"it is associated with {target}" if target else "it is not associated"

    async def _changes(self, interface: dict[str, Any]) -> list[Change]:
        addresses = (await self._client.request("describe_addresses"))["Addresses"]
        own = self._own(addresses)
        target = (interface["NetworkInterfaceId"], interface["PrivateIpAddress"])
        for other in addresses:
            if other is not own and (other.get("NetworkInterfaceId"), other.get("PrivateIpAddress")) == target:
                raise ActionError(f"it would displace the Elastic IP {other['PublicIp']} from {interface['Attachment']['InstanceId']}")
        return [("associate_address", {"AllocationId": own["AllocationId"], "NetworkInterfaceId": target[0], "AllowReassociation": True})]

    def _own(self, addresses: list[dict[str, Any]]) -> dict[str, Any]:
        for address in addresses:
            if address.get("PublicIp") == str(self._address):
                return address
        raise ActionError(f"the account has no Elastic IP {self._address} in {self._options.region}")


class VpcRoutes(AwsAddress):
    """The route to the address in each of the configured route tables. It must exist, so that a wrong table is noticed."""

    async def _other_targets(self, interface_id: str) -> str:
        return "; ".join(
            f"{table} routes it to {route.get('InstanceId') or route['NetworkInterfaceId']}"
            for table, route in (await self._routes()).items()
            if route["NetworkInterfaceId"] != interface_id
        )

    async def _changes(self, interface: dict[str, Any]) -> list[Change]:
        route = {**self._destination, "NetworkInterfaceId": interface["NetworkInterfaceId"]}
        return [("replace_route", {"RouteTableId": table, **route}) for table in await self._routes()]

    @property
    def _destination(self) -> dict[str, str]:
        return {"DestinationCidrBlock" if self._address.version == 4 else "DestinationIpv6CidrBlock": str(ip_network(self._address))}

    async def _routes(self) -> dict[str, dict[str, Any]]:
        """Return the route in each table. Raises ActionError unless all lead to a network interface, even a deleted one."""
        response = await self._client.request("describe_route_tables", RouteTableIds=list(self._options.route_tables))
        tables = {table["RouteTableId"]: table["Routes"] for table in response["RouteTables"]}
        routes = {}
        for table in self._options.route_tables:
            route = next((route for route in tables.get(table, ()) if self._destination.items() <= route.items()), None)
            if route is None:
                raise ActionError(f"{table} has no route to {ip_network(self._address)}; create one that leads to any member")
            if not route.get("NetworkInterfaceId"):
                raise ActionError(f"the route to {ip_network(self._address)} in {table} is not replaced, because it leads to no instance")
            routes[table] = route
        return routes
