"""The HTTP response of checks and actions. Separate from `http_session`, because validating a configuration must not import aiohttp."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field

BODY_LIMIT_BYTES = 4 << 20
"""By default, a body is not read beyond this size."""
SUCCESS_STATUSES = range(200, 300)


@dataclass(frozen=True, slots=True)
class HttpResponse:
    """A status code, the beginning of the body, and the headers."""

    status: int
    body: bytes
    headers: Mapping[str, str] = field(default_factory=dict, repr=False, compare=False)
    took_s: float = 0.0
    """Only checks measure it."""
    is_truncated: bool = False
    """The body was not read to its end."""

    @property
    def text(self) -> str:
        """The body as text, with invalid UTF-8 replaced."""
        return self.body.decode("utf-8", "replace")

    def retry_after_s(self, default_s: float) -> float:
        """Return the delay that the Retry-After header asks for, or `default_s` if it has no number of seconds."""
        value = next((value for name, value in self.headers.items() if name.lower() == "retry-after"), "")
        return float(value) if re.fullmatch(r"[0-9]{1,9}", value) else default_s

    def is_one_of(self, expected: tuple[str, ...]) -> bool:
        """Return whether the status matches one of the expected codes or classes, such as 200 or 2xx."""
        return str(self.status) in expected or f"{self.status // 100}xx" in expected
