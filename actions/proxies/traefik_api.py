"""Reads from Traefik's API, which shows the configuration that Traefik has loaded. Routes and traffic splits are verified there."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from pydantic import BaseModel, Field, TypeAdapter, ValidationError

from actions.base import ActionError
from agent.toolkit.clients.http_response import HttpResponse
from agent.toolkit.security.tls_options import TlsOptions
from agent.toolkit.text import as_suffix
lazy from actions.http_exchange import Request, exchange, read_headers


class Element(BaseModel):
    """A router or a service."""

    name: str
    status: str
    error: tuple[str, ...] = ()

    @property
    def is_disabled(self) -> bool:
        return self.status == "disabled"

    @property
    def quoted_error(self) -> str:
        return as_suffix("; ".join(self.error))


class Service(Element):
    """A service. `servers` is empty if Traefik reports no status for them."""

    servers: dict[str, str] = Field(default={}, alias="serverStatus")

    @property
    def is_down(self) -> bool:
        return bool(self.servers) and "UP" not in self.servers.values()


@dataclass(frozen=True, slots=True)
class TraefikApi:
    """The API of one Traefik. All methods raise ActionError."""

    url: str
    tls: TlsOptions
    headers_file: Path | None
    timeout_s: float

    async def read[T](self, model: TypeAdapter[T], path: str) -> T | None:
        """Read the object at a path such as `http/services/shop@file`. Return None if Traefik has no such router or service."""
        response = await self.get(f"Traefik's API at {self.url}", f"{self.url}/api/{path}")
        if response.status == 404 and ("service not found" in response.text or "router not found" in response.text):
            return None
        try:
            return model.validate_json(response.text)
        except ValidationError:
            hint = "Set headers_file" if response.status in (401, 403) else "Enable it, or set `api` to the URL of its entry point"
            raise ActionError(f"Traefik's API is not available at {self.url} (HTTP {response.status}). {hint}") from None

    async def get(self, label: str, url: str) -> HttpResponse:
        """Request any URL with the API's headers and TLS settings."""
        headers = await read_headers(self.headers_file, self.timeout_s)
        return await exchange(label, Request("GET", url, tls=self.tls.client_tls), headers, self.timeout_s)
