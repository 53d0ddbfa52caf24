"""The options of the provider `route53`, which both the endpoint and its client read."""

from __future__ import annotations

from typing import Annotated, Literal, Self

from pydantic import Field, model_validator

from actions.dns.options import ZonedOptions
from actions.proxies.options import BaseUrl


class Route53Options(ZonedOptions):
    """Options for Amazon Route 53. boto3 finds the credentials: the instance role, the environment or a profile."""

    provider: Literal["route53"]
    zone_id: Annotated[str, Field(pattern=r"^[A-Z0-9]{1,32}$")]
    """The ID of the hosted zone."""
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
