"""The fields common to all objects and lists of the Kubernetes API, and of APIs modelled on it."""

from __future__ import annotations

from dataclasses import field
from datetime import datetime

from pydantic import Field
from pydantic.dataclasses import dataclass as parsed


@parsed(frozen=True)
class Metadata:
    """The metadata of one object."""

    name: str = ""
    namespace: str = ""
    labels: dict[str, str] = field(default_factory=dict)
    created: datetime | None = Field(default=None, alias="creationTimestamp")
    deleted: datetime | None = Field(default=None, alias="deletionTimestamp")


@parsed(frozen=True)
class ListMetadata:
    """The metadata of a list. `continue_token` requests the next page, and is empty on the last one."""

    following: str = Field(default="", alias="continue")


@parsed(frozen=True)
class ObjectList[ItemT]:
    """One page of a list."""

    items: tuple[ItemT, ...]
    metadata: ListMetadata = field(default_factory=ListMetadata)
