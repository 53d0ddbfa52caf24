"""The options of the provider `route53`, which both the endpoint and its client read."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Literal, Self

from pydantic import BaseModel, ConfigDict, Field, model_validator

from actions.dns.options import Domain, NameServerOptions, ZonedOptions
from actions.proxies.options import BaseUrl

ZoneId = Annotated[str, Field(pattern=r"^[A-Z0-9]{1,32}$")]


class AliasOptions(BaseModel):
    """The target of an alias record, such as a load balancer."""

    model_config = ConfigDict(extra="forbid", frozen=True, defer_build=True)

    zone_id: ZoneId
    """The hosted zone of the target. For a load balancer, it is the `CanonicalHostedZoneId`."""
    ipv6: bool = False
    """Maintain an AAAA alias as well as the A alias."""
    evaluate_target_health: bool = False
    """Route 53's `EvaluateTargetHealth`."""


class Route53Options(NameServerOptions, ZonedOptions):
    """Options for Amazon Route 53. boto3 finds the credentials: the instance role, the environment or a profile."""

    provider: Literal["route53"]
    zone_id: ZoneId
    """The ID of the hosted zone."""
    aliases: Mapping[Domain, AliasOptions] = {}
    """The host names in `addresses` that get an alias record instead of a CNAME record. The zone apex can have one."""
    set_identifier: Annotated[str, Field(min_length=1, max_length=128)] | None = None
    """Manage the PRIMARY record of a failover pair, with this set identifier; you manage the SECONDARY. Defaults to a simple record."""
    health_check: Annotated[str, Field(min_length=1, max_length=64)] | None = None
    """The ID of the health check for that PRIMARY record."""
    profile: str | None = None
    """The profile in the shared AWS configuration."""
    endpoint_url: BaseUrl | None = None
    """An alternative URL for the API, such as a proxy or an emulator."""

    @model_validator(mode="after")
    def _check_health_check(self) -> Self:
        if self.health_check is not None and self.set_identifier is None:
            raise ValueError("health_check requires set_identifier, because a simple record has no health check")
        return self

    @model_validator(mode="after")
    def _check_aliases_are_used(self) -> Self:
        for host in self.aliases:
            if (host,) not in self.addresses.values():
                raise ValueError(f"aliases has {host}, which is not a host name in addresses")
        return self

    @property
    def location(self) -> str:
        return self.zone_id

    def makes_cname(self, targets: tuple[str, ...]) -> bool:
        return super().makes_cname(targets) and targets[0] not in self.aliases
