"""The parts of Consul's HTTP API that the coordinator, client routing and the `consul` check have in common. No library is imported."""

from __future__ import annotations

import base64
from collections.abc import Mapping
from typing import Any

Operation = dict[str, dict[str, Any]]
"""One operation of a transaction."""


def kv_operation(verb: str, key: str, value: bytes | None = None, index: int | None = None, **fields: object) -> Operation:
    """Build a KV operation. `index` is the ModifyIndex to compare with, or 0 for a key that must not exist."""
    encoded = None if value is None else base64.b64encode(value).decode("ascii")
    raw = {"Verb": verb, "Key": key, "Index": index, "Value": encoded, **fields}
    return {"KV": {name: item for name, item in raw.items() if item is not None}}


def token_header(token: str | None) -> dict[str, str]:
    return {} if token is None else {"X-Consul-Token": token}


def is_filtered_by_acls(headers: Mapping[str, str]) -> bool:
    """Return whether Consul omitted results that the token may not read. A missing permission must not look like a missing key."""
    return headers.get("X-Consul-Results-Filtered-By-ACLs") == "true"
