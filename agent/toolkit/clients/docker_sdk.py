"""The use of the Docker SDK, for docker_client.py. Importing this module and calling its functions block, so both happen in threads."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any
from urllib.parse import SplitResult, unquote

import docker
from docker.utils import parse_host
from docker.utils.config import find_config_file

from agent.toolkit.clients.relay import Relay
from agent.toolkit.security.tls import Tls

SUCCESS_STATUSES = range(200, 300)
ASSUMED_VERSION = "1.41"
"""The oldest API version that has every request that quorate makes."""


class Client(docker.APIClient):
    """The SDK's client for one request to the Engine at `url`, through a relay.

    A status other than 2xx raises APIError, because the SDK would take a redirect of a kill for its success.
    """

    _general_configs = property(lambda _: {"credsStore": "unused"}, lambda *_: None)
    """Hides Docker's config.json from the constructor, which has no option for that. An invalid registry login would fail a fence."""

    def __init__(self, url: SplitResult, relay: Relay, version: str) -> None:
        """Without a `version`, the paths have none, which selects the Engine's own."""
        super().__init__("unix:///relay", version or ASSUMED_VERSION, timeout=None)  # type: ignore[arg-type]  # the relay ends a request
        self._relay = relay
        self._is_versioned = bool(version)
        self.trust_env = False
        self.headers["Accept-Encoding"] = "identity"
        self.hooks["response"].append(_require_success)
        if url.scheme != "unix":
            self.base_url += url.path
            self.headers["Host"] = url.netloc.rpartition("@")[2]
            self.auth = (unquote(url.username), unquote(url.password or "")) if url.username else None

    def prepare_request(self, request: Any) -> Any:
        if not self._is_versioned:
            request.url = request.url.replace(f"/v{ASSUMED_VERSION}/", "/", 1)
        return super().prepare_request(request)

    def get_adapter(self, url: str) -> Any:
        if self._relay.error is not None:
            raise ConnectionAbortedError
        adapter: Any = super().get_adapter(url)
        adapter.socket_path = self._relay.path  # a URL cannot name a socket that has no file
        return adapter

    def ping_version(self) -> str:
        """Return the Engine's API version as the `docker` command finds it, or "". Unlike /version, this runs no program there."""
        return self.get(f"{self.base_url}/_ping").headers.get("Api-Version", "")


def _require_success(response: Any, **_: object) -> None:
    if response.headers.get("Content-Encoding", "identity") != "identity":  # it could expand beyond the relay's limit
        response.close()
        raise ValueError("the response is compressed")
    if response.status_code not in SUCCESS_STATUSES:
        try:
            explanation = str(response.json()["message"])
        except ValueError, KeyError, TypeError:
            explanation = response.content.decode("utf-8", "replace")
        raise docker.errors.APIError("", response, explanation)


def find_engine(context_name: str | None) -> tuple[str, Tls | None]:
    """Return the URL and the TLS settings of a context, or without a name those that the environment selects.

    Raises ValueError for a context that does not exist. The SDK would use the default Engine instead, and no TLS unless it finds all of
    the CA, the certificate and the key.
    """
    if context_name is None and (host := os.environ.get("DOCKER_HOST")):
        directory = Path(os.environ.get("DOCKER_CERT_PATH") or Path.home() / ".docker")
        verify = bool(os.environ.get("DOCKER_TLS_VERIFY"))
        uses_tls = verify or bool(os.environ.get("DOCKER_CERT_PATH"))
        requires_ca = verify
    else:
        name = context_name or os.environ.get("DOCKER_CONTEXT")
        config_file = find_config_file()  # the SDK looks beside it
        context = docker.ContextAPI.get_context(name) if config_file or name in (None, "", "default") else None
        if context is None or not (host := context.Host):
            raise ValueError(f"the context {name or 'in use'} was not found beside {config_file or 'a ~/.docker/config.json'!s}")
        directory = Path(context.tls_path, "docker")
        verify = not context.endpoints["docker"].get("SkipTLSVerify")
        uses_tls = any(directory.glob("*.pem"))
        requires_ca = False
    url = str(parse_host(host, tls=uses_tls)).removeprefix("http+")
    if not url.startswith(("unix:", "http:", "https:")):
        raise ValueError("only unix:// and tcp:// addresses are supported")
    ca, cert, key = (path if (path := directory / f"{file}.pem").exists() else None for file in ("ca", "cert", "key"))
    return url, Tls(directory / "ca.pem" if requires_ca else ca, verify, cert, key) if uses_tls else None
