"""The parts of Consul's HTTP API that the coordinator, client routing and the `consul` check have in common."""

from __future__ import annotations

from collections.abc import Mapping


def token_header(token: str | None) -> dict[str, str]:
    return {} if token is None else {"X-Consul-Token": token}


def is_filtered_by_acls(headers: Mapping[str, str]) -> bool:
    """Return whether Consul omitted results that the token may not read. A missing permission must not look like a missing key."""
    return headers.get("X-Consul-Results-Filtered-By-ACLs") == "true"
