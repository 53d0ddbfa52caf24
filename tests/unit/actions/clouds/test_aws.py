import os
from collections.abc import AsyncIterator, Iterator
from typing import Any

import boto3
import pytest
from botocore.config import Config

from actions import aws_client
from actions.base import ActionError, ActionTooLate
from actions.endpoint import AnyEndpoint, EndpointState, RateLimited
from tests.guards import GUARD
from tests.polling import WAIT_LIMIT_S
from tests.servers.ec2 import CHANGES, KEY_ID, Ec2Front, MotoServer
from tests.unit.actions.clouds.entries import PG1, PG2, REFUSING_GUARD, endpoint_of, group_with

pytestmark = [pytest.mark.slow, pytest.mark.extended]

REGION = "eu-central-1"
ROUTED = "198.51.100.100/32"


@pytest.fixture(scope="module")
def moto() -> Iterator[MotoServer]:
    with MotoServer() as server:
        server.start()
        yield server


class Account:
    """Two instances. pg1 has an Elastic IP, and the routes to ROUTED in two tables."""

    def __init__(self, moto: MotoServer) -> None:
        self.front = Ec2Front(moto.url)
        self.ec2 = ec2 = boto3.Session(KEY_ID, "test", region_name=REGION).client("ec2", endpoint_url=moto.url)
        self.vpc = ec2.create_vpc(CidrBlock="192.0.2.0/24")["Vpc"]["VpcId"]
        subnet = ec2.create_subnet(VpcId=self.vpc, CidrBlock="192.0.2.0/25")["Subnet"]["SubnetId"]
        started = [ec2.run_instances(ImageId="ami-12345678", MinCount=1, MaxCount=1, SubnetId=subnet)["Instances"][0] for _ in range(2)]
        self.instances = {f"pg{number}": item["InstanceId"] for number, item in enumerate(started, 1)}
        self.interfaces = {f"pg{number}": item["NetworkInterfaces"][0]["NetworkInterfaceId"] for number, item in enumerate(started, 1)}
        for interface in self.interfaces.values():
            ec2.modify_network_interface_attribute(NetworkInterfaceId=interface, SourceDestCheck={"Value": False})
        self.elastic_ip = self.allocate("pg1")
        self.tables = [self.create_table(DestinationCidrBlock=ROUTED, NetworkInterfaceId=self.interfaces["pg1"]) for _ in range(2)]
        self.endpoints: list[AnyEndpoint] = []

    def allocate(self, node: str) -> str:
        address = self.ec2.allocate_address(Domain="vpc", Address=f"203.0.113.{len(self.ec2.describe_addresses()['Addresses']) + 1}")
        self.ec2.associate_address(AllocationId=address["AllocationId"], NetworkInterfaceId=self.interfaces[node])
        return str(address["PublicIp"])

    def create_table(self, **route: str) -> str:
        table = self.ec2.create_route_table(VpcId=self.vpc)["RouteTable"]["RouteTableId"]
        self.ec2.create_route(RouteTableId=table, **route)
        return str(table)

    def entry(self, kind: str, address: str = "", **options: object) -> dict[str, object]:
        cloud = {"provider": "aws", "region": REGION, "instances": self.instances, "endpoint_url": self.front.url}
        if kind == "routes":
            return {"address": address or ROUTED, "cloud": cloud | {"route_tables": self.tables} | options}
        return {"address": address or f"{self.elastic_ip}/32", "cloud": cloud | options}

    def endpoint(self, kind: str, address: str = "", **options: object) -> AnyEndpoint:
        self.endpoints.append(endpoint_of(self.entry(kind, address, **options)))
        return self.endpoints[-1]

    def holders(self, kind: str) -> set[str]:
        """Return the members that receive the address."""
        items = self.ec2.describe_addresses(PublicIps=[self.elastic_ip])["Addresses"]
        if kind == "routes":
            tables = self.ec2.describe_route_tables(RouteTableIds=self.tables)["RouteTables"]
            items = [route for table in tables for route in table["Routes"]]
        return {node for node, interface in self.interfaces.items() if any(item.get("NetworkInterfaceId") == interface for item in items)}


@pytest.fixture
async def account(moto: MotoServer, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Account]:
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    files = dict.fromkeys(("CONFIG_FILE", "SHARED_CREDENTIALS_FILE"), os.devnull)
    for name, value in {"ACCESS_KEY_ID": KEY_ID, "SECRET_ACCESS_KEY": "test", "EC2_METADATA_DISABLED": "true", **files}.items():
        monkeypatch.setenv(f"AWS_{name}", value)
    patience = Config(connect_timeout=WAIT_LIMIT_S, read_timeout=WAIT_LIMIT_S)
    monkeypatch.setattr(aws_client, "CLIENT_CONFIG", aws_client.CLIENT_CONFIG.merge(patience))
    new = Account(moto)
    async with new.front.serving():
        yield new
        for endpoint in new.endpoints:
            await endpoint.close()
    new.ec2.close()


BOTH_KINDS = pytest.mark.parametrize("kind", ["elastic ip", "routes"])


@BOTH_KINDS
async def test_address_moves_only_for_a_leader_with_its_lease(account: Account, kind: str) -> None:
    endpoint = account.endpoint(kind)
    await endpoint.verify_access(PG2)
    options: Any = group_with(account.entry(kind)).follows_leader[0].vip
    assert len(account.front.requests) == options.cloud.requests_per_test
    with pytest.raises(ActionTooLate):
        await endpoint.update(PG2, REFUSING_GUARD)
    assert account.holders(kind) == {"pg1"}
    for leader in (PG2, PG1):
        assert not (await endpoint.read_state(leader)).is_current
        await endpoint.update(leader, GUARD)
        account.front.requests.clear()
        assert await endpoint.read_state(leader) == EndpointState(is_current=True)
        assert (account.holders(kind), len(account.front.requests)) == ({leader.node}, 1)


@BOTH_KINDS
async def test_each_fault_is_named_and_moves_nothing(account: Account, kind: str, monkeypatch: pytest.MonkeyPatch) -> None:
    endpoint = account.endpoint(kind)
    front = account.front
    with monkeypatch.context() as patch:
        patch.setenv("AWS_ACCESS_KEY_ID", "rotated")
        with pytest.raises(ActionError, match="AuthFailure"):
            await endpoint.verify_access(PG2)
    for front.fault, error in (((503, "RequestLimitExceeded"), RateLimited), ((503, "Unavailable"), ActionError)):
        front.requests.clear()
        with pytest.raises(error):
            await endpoint.update(PG2, GUARD)
        assert len(front.requests) == 1
    front.fault = None
    front.permits_changes = False
    with pytest.raises(ActionError, match=f"({'|'.join(CHANGES)}): UnauthorizedOperation"):
        await endpoint.verify_access(PG2)
    front.permits_changes = True
    front.applies_changes = False
    await endpoint.update(PG2, GUARD)
    state = await endpoint.read_state(PG2)
    assert (state.is_current, "has accepted" in state.sentence, account.holders(kind)) == (False, True, {"pg1"})
    with pytest.raises(ActionError, match="no instance i-00000000"):
        await account.endpoint(kind, instances={"pg2": "i-00000000"}).verify_access(PG2)
    with pytest.raises(ActionError, match="EndpointConnectionError"):
        await account.endpoint(kind, endpoint_url="http://127.0.0.1:1").read_state(PG2)


async def test_elastic_ip_must_exist_and_displaces_no_other(account: Account) -> None:
    with pytest.raises(ActionError, match=r"no Elastic IP 203\.0\.113\.250"):
        await account.endpoint("elastic ip", "203.0.113.250/32").read_state(PG2)
    other = account.allocate("pg2")
    endpoint = account.endpoint("elastic ip")
    for call in (lambda: endpoint.verify_access(PG2), lambda: endpoint.update(PG2, GUARD)):
        with pytest.raises(ActionError, match=other):
            await call()
    assert account.holders("elastic ip") == {"pg1"}


async def test_route_that_is_missing_or_leads_to_a_gateway_is_left_alone(account: Account) -> None:
    gateway = account.ec2.create_internet_gateway()["InternetGateway"]["InternetGatewayId"]
    for destination, cause in (("198.51.100.0/24", "has no route"), (ROUTED, "is not replaced")):
        table = account.create_table(DestinationCidrBlock=destination, GatewayId=gateway)
        with pytest.raises(ActionError, match=f"{table} {cause}"):
            await account.endpoint("routes", route_tables=[*account.tables, table]).update(PG2, GUARD)
    assert "ReplaceRoute" not in account.front.requests


async def test_routed_address_needs_the_source_destination_check_off(account: Account) -> None:
    account.ec2.modify_network_interface_attribute(NetworkInterfaceId=account.interfaces["pg2"], SourceDestCheck={"Value": True})
    with pytest.raises(ActionError, match=f"{account.instances['pg2']} .*source/destination check"):
        await account.endpoint("routes").verify_access(PG2)
    await account.endpoint("elastic ip").verify_access(PG2)


async def test_ipv6_route_is_current_only_when_every_table_has_it(account: Account) -> None:
    account.tables = [
        account.create_table(DestinationIpv6CidrBlock="2001:db8::64/128", NetworkInterfaceId=interface)
        for interface in account.interfaces.values()
    ]
    endpoint = account.endpoint("routes", "2001:db8::64/128")
    assert not (await endpoint.read_state(PG2)).is_current
    await endpoint.update(PG2, GUARD)
    assert ((await endpoint.read_state(PG2)).is_current, account.holders("routes")) == (True, {"pg2"})
