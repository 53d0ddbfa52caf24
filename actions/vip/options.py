"""The options of a VIP, by mode (`vip: {mode: ...}`). Validating them needs no client library."""

from __future__ import annotations

import re
from collections.abc import Mapping
from enum import StrEnum
from ipaddress import IPv4Interface, IPv6Interface, ip_address, ip_interface, ip_network
from typing import Annotated, Literal, Self

from pydantic import AfterValidator, BaseModel, ConfigDict, Discriminator, Field, Tag, model_validator

from actions.proxies.options import BaseUrl, Command
from agent.toolkit.option_types import AbsolutePath, Duration, normalise

DEFAULT_ROUTE = "default"
MAX_LABEL_LENGTH = 15
"""IFNAMSIZ without the terminating NUL."""
MAIN_TABLE = 254


class Mode(StrEnum):
    """The mechanism that assigns the address."""

    NETLINK = "netlink"
    KEEPALIVED = "keepalived"
    EXEC = "exec"
    CLOUD = "cloud"


def _validate_interface_address(text: str) -> str:
    expected = "expected an address with its prefix, such as 203.0.113.7/24 or 2001:db8::7/64"
    return normalise(ip_interface, text, expected, is_valid="/" in text and "%" not in text)


def _validate_interface_name(name: str) -> str:
    if re.fullmatch(r"[^\s/:%]{1,15}", name) is None:
        raise ValueError("expected an interface name of 1 to 15 characters, without spaces or any of / : %")
    return name


def _validate_label(label: str) -> str:
    if re.fullmatch(rf"[!-~]{{1,{MAX_LABEL_LENGTH}}}", label) is None:
        raise ValueError(f"expected a label of 1 to {MAX_LABEL_LENGTH} characters without spaces, such as eth0:db")
    return label


def _validate_destination(text: str) -> str:
    expected = "expected default, or a network without host bits, such as 198.51.100.0/24"
    return text if text == DEFAULT_ROUTE else normalise(ip_network, text, expected)


def _validate_gateway(text: str) -> str:
    return normalise(ip_address, text, "expected the gateway's address, such as 192.0.2.1 or fe80::1", is_valid="%" not in text)


InterfaceAddress = Annotated[str, AfterValidator(_validate_interface_address)]
TrackValue = Annotated[int, Field(ge=-253, le=253)]


class GatewayOptions(BaseModel):
    """A route that exists as long as the VIP, which is its preferred source."""

    model_config = ConfigDict(extra="forbid", frozen=True, defer_build=True)

    to: Annotated[str, AfterValidator(_validate_destination)]
    """The destination: default, or a network."""
    via: Annotated[str, AfterValidator(_validate_gateway)]
    """The gateway, which must be a neighbour on the VIP's interface."""
    table: Annotated[int, Field(ge=1, le=0xFFFFFFFF)] = MAIN_TABLE
    """The number of the routing table. Defaults to the main table."""
    metric: Annotated[int, Field(ge=0, le=0xFFFFFFFE)] = 0
    """The route metric; lower wins. It must differ from that of a host route to the same destination, which is never replaced. For IPv6, 0
    means 1024.
    """

    @property
    def version(self) -> int:
        """The IP version, 4 or 6."""
        return ip_address(self.via).version

    @model_validator(mode="after")
    def _check_same_family(self) -> Self:
        if self.to != DEFAULT_ROUTE and ip_network(self.to).version != self.version:
            raise ValueError("expected a gateway of the same family as the network, both IPv4 or both IPv6")
        return self


class VipOptions(BaseModel):
    """The options common to all VIP modes."""

    model_config = ConfigDict(extra="forbid", frozen=True, defer_build=True)

    mode: Mode
    """The mechanism that assigns the address."""
    address: InterfaceAddress | Annotated[tuple[InterfaceAddress, ...], Field(min_length=1, max_length=16)]
    """The IPv4 or IPv6 address with its prefix, or a list of addresses that move together."""
    interface: Annotated[str, AfterValidator(_validate_interface_name)] | None = None
    """The network interface. Defaults to the one that has an address in the same network, or to lo in a cloud."""
    site: str | None = None
    """Only a leader in this site assigns the address. Default: every leader."""
    reset_connections: bool = True
    """End the address's TCP connections when it moves, so that no client waits for the old host."""

    @property
    def addresses(self) -> tuple[IPv4Interface | IPv6Interface, ...]:
        """The configured addresses, parsed."""
        return tuple(ip_interface(text) for text in ((self.address,) if isinstance(self.address, str) else self.address))

    @property
    def is_assigned_by_the_agent(self) -> bool:
        """Whether the agent alone adds the address to the leader's host, and must be able to."""
        return self.mode is Mode.NETLINK


class NetlinkVipOptions(VipOptions):
    """The agent assigns the address itself, with a lifetime, so that it expires if it is not renewed."""

    mode: Literal[Mode.NETLINK] = Mode.NETLINK
    """The agent assigns the address through netlink."""
    label: Annotated[str, AfterValidator(_validate_label)] | None = None
    """The label that `ip addr` shows for an IPv4 address, such as eth0:db. At most 15 characters."""
    routes: Annotated[tuple[GatewayOptions, ...], Field(max_length=16)] = ()
    """Routes that are added and removed with the address."""

    @model_validator(mode="after")
    def _check_families(self) -> Self:
        families = {address.version for address in self.addresses}
        if self.label is not None and 4 not in families:
            raise ValueError("label requires an IPv4 address; the kernel has no labels for IPv6")
        if any(route.version not in families for route in self.routes):
            raise ValueError("expected an address of the same family as each route, to use as the route's source")
        return self


class KeepalivedVipOptions(VipOptions):
    """keepalived holds the address, and the agent controls it through a tracked file."""

    mode: Literal[Mode.KEEPALIVED]
    """keepalived assigns the address, controlled by a track_file."""
    track_file: AbsolutePath
    """keepalived's `track_file`, for this VIP only. It keeps its last value if the agent dies, so give keepalived a second condition."""
    leader: TrackValue = 0
    """The value written on the leader. With `weight 0`, 0 allows keepalived to hold the address."""
    others: TrackValue = 1
    """The value written on all other nodes. With `weight 0`, any value but 0 forbids the address."""
    patience: Duration = 5.0
    """How long keepalived may take to assign or remove the address. Use more than 4 times its `advert_int`."""

    @model_validator(mode="after")
    def _check_values_differ(self) -> Self:
        if self.leader == self.others:
            raise ValueError("expected leader and others to differ, so that keepalived can identify the leader")
        return self


class ExecVipOptions(VipOptions):
    """Custom commands make a provider send the address to the leader's host. No shell is used unless a command names one."""

    mode: Literal[Mode.EXEC]
    """Custom commands assign the address."""
    up: Command
    """Assigns the address to this host, wherever it was; exit code 0 means success. It is repeated until `check` agrees, so it must be
    idempotent.
    """
    down: Command | None = None
    """Undoes `up` on a former leader; exit code 0 means success. It must be idempotent too. Needed only if `up` changes this host."""
    check: Command
    """Runs on the leader, every 10 s. Exit code 0 means that the address is assigned to this host, 1 that it is not, and any other code
    unknown.
    """
    local_address: bool = True
    """Give the leader's host the address. Turn it off if the provider translates the address to the host's own."""
    timeout: Duration = 10.0
    """A command that takes longer is killed, together with its child processes."""

    @property
    def is_assigned_by_the_agent(self) -> bool:
        return self.local_address and self.down is None


def _like(example: str, pattern: str) -> AfterValidator:
    def validate(text: str) -> str:
        if re.fullmatch(pattern, text) is None:
            raise ValueError(f"expected a value such as {example}")
        return text

    return AfterValidator(validate)


def _validate_ids[IdsT: Mapping[str, object]](ids: IdsT) -> IdsT:
    if len(set(ids.values())) < len(ids):
        raise ValueError("expected a different ID for each member")
    return ids


class HetznerOptions(BaseModel):
    """A Floating IP of Hetzner Cloud."""

    model_config = ConfigDict(extra="forbid", frozen=True, defer_build=True)

    provider: Literal["hetzner"]
    """Hetzner Cloud."""
    servers: Annotated[dict[str, Annotated[int, Field(ge=1)]], AfterValidator(_validate_ids)]
    """The ID of each member's server."""
    token_file: AbsolutePath | None = None
    """A file with an API token that may read and write. It is read on every use. Default: the variable HCLOUD_TOKEN."""
    url: BaseUrl = "https://api.hetzner.cloud/v1"
    """The URL of the API."""

    @property
    def requests_per_test(self) -> int:
        """The number of requests with which a member tests its access to one address."""
        return 2


class AwsOptions(BaseModel):
    """An Elastic IP, or an address that route tables lead to an instance. boto3 finds the credentials."""

    model_config = ConfigDict(extra="forbid", frozen=True, defer_build=True)

    provider: Literal["aws"]
    """Amazon EC2."""
    region: Annotated[str, _like("eu-central-1", "[a-z]+(-[a-z]+)+-[0-9]+")]
    """The region of the instances."""
    instances: Annotated[dict[str, Annotated[str, _like("i-0123456789abcdef0", "i-[0-9a-f]{8,17}")]], AfterValidator(_validate_ids)]
    """The ID of each member's instance."""
    route_tables: Annotated[tuple[Annotated[str, _like("rtb-0123456789abcdef0", "rtb-[0-9a-f]{8,17}")], ...], Field(max_length=16)] = ()
    """The route tables that have a route to the address. Without them, the address is an Elastic IP."""
    profile: str | None = None
    """The profile in the shared AWS configuration."""
    endpoint_url: BaseUrl | None = None
    """An alternative URL for the API, such as a VPC endpoint."""

    @property
    def requests_per_test(self) -> int:
        """The number of requests with which a member tests its access to one address."""
        return 2 + max(1, len(self.route_tables))


class CloudVipOptions(VipOptions):
    """The agent assigns the address to the leader's host, with a lifetime, and makes a cloud send it there."""

    mode: Literal[Mode.CLOUD] = Mode.CLOUD
    """A cloud's API moves the address. This is the default if `cloud` is set."""
    cloud: Annotated[HetznerOptions | AwsOptions, Field(discriminator="provider")]
    """The provider, and each member's identity there."""

    @property
    def is_assigned_by_the_agent(self) -> bool:
        """AWS translates an Elastic IP, so no host has it."""
        return isinstance(self.cloud, HetznerOptions) or bool(self.cloud.route_tables)

    @model_validator(mode="after")
    def _check_elastic_ip(self) -> Self:
        if not self.is_assigned_by_the_agent and (len(self.addresses) > 1 or self.addresses[0].version == 6):
            raise ValueError("expected one IPv4 address for an Elastic IP; other addresses need cloud.route_tables")
        return self


def mode(entry: object) -> str:
    """Return the mode that selects an entry's model. The function is named after the key, because validation errors show its name."""
    if isinstance(entry, Mapping):
        return str(entry.get("mode", Mode.CLOUD if "cloud" in entry else Mode.NETLINK))
    return str(getattr(entry, "mode", Mode.NETLINK))


Vip = Annotated[
    Annotated[NetlinkVipOptions, Tag("netlink")]
    | Annotated[KeepalivedVipOptions, Tag("keepalived")]
    | Annotated[ExecVipOptions, Tag("exec")]
    | Annotated[CloudVipOptions, Tag("cloud")],
    Discriminator(mode),
]
"""A virtual IP address that is assigned only to the leader's host."""
