"""How a rollout counts HTTP and gRPC statuses."""

from __future__ import annotations

from enum import Enum, auto

CLIENT_LEFT = 499
"""The status that Traefik and nginx record for a request that hung until its client gave up."""
GRPC_UNKNOWN = 2
_GRPC_CLIENT_ERRORS = frozenset({3, 5, 6, 7, 8, 9, 10, 11, 16})
"""The statuses that correspond to 4xx, such as NOT_FOUND and UNAUTHENTICATED."""


class Result(Enum):
    """How a request has ended."""

    SUCCESS = auto()
    CLIENT_ERROR = auto()
    ERROR = auto()
    UNKNOWN = auto()


def http_result(status: int) -> Result:
    if status >= CLIENT_LEFT:
        return Result.ERROR
    return Result.CLIENT_ERROR if status >= 400 else Result.SUCCESS


def grpc_result(status: int) -> Result:
    if status == 0:
        return Result.SUCCESS
    return Result.CLIENT_ERROR if status in _GRPC_CLIENT_ERRORS else Result.ERROR
