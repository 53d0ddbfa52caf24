"""A request to a coordinator's HTTP API as a value, with the parser of its response. `cluster.py` sends it."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from enum import Enum, auto

PARSE_ERRORS = (ValueError, KeyError, TypeError, IndexError, AttributeError)
"""The exceptions that `Request.parse` raises for a response that it does not understand."""


class RetryPolicy(Enum):
    """Retry policy of a request whose outcome is unknown."""

    SAFE = auto()
    """The request is read-only or idempotent."""
    NEVER = auto()
    """If repeated, the request could be executed twice, or be refused because the first attempt succeeded."""


@dataclass(frozen=True, slots=True)
class Response:
    """An HTTP response: status, headers and body."""

    status: int
    headers: Mapping[str, str]
    body: str


@dataclass(frozen=True, slots=True)
class Request[T]:
    """One request. `parse` converts the response, and raises one of PARSE_ERRORS if it is invalid."""

    method: str
    path: str
    """The path, including the query string."""
    body: bytes = field(repr=False)
    repeat: RetryPolicy
    parse: Callable[[Response], T]

    def then[U](self, convert: Callable[[T], U]) -> Request[U]:
        """Return the same request with a converted result. `convert` may also raise one of PARSE_ERRORS."""
        return Request(self.method, self.path, self.body, self.repeat, lambda response: convert(self.parse(response)))
