"""The TLS keys of every configuration section that connects to a server."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, ClassVar, Literal, Self

from pydantic import AfterValidator, BaseModel, ConfigDict, field_validator, model_validator

from agent.toolkit.hosts import is_host
from agent.toolkit.option_types import AbsolutePath, require_absolute
lazy from agent.toolkit.security.tls import Tls


def _server_name(name: str) -> str:
    if not is_host(name):
        raise ValueError("expected a host name or an IP address, such as server.dc1.consul")
    return name


class TlsOptions(BaseModel):
    """TLS settings. All files are in PEM format, and are reloaded when they change."""

    model_config = ConfigDict(extra="forbid", frozen=True, defer_build=True)
    allows_relative_paths: ClassVar[bool] = False

    ca: Path | None = None
    """CA certificates to trust instead of the system's."""
    verify: bool = True
    """Verify the server's certificate."""
    cert: Path | None = None
    """Client certificate, if the server requires one."""
    key: Path | None = None
    """Private key of `cert`, without a passphrase, if it is in a separate file."""
    tls_server_name: Annotated[str, AfterValidator(_server_name)] | None = None
    """Name to verify in the server's certificate. Default: the host that is connected to."""

    @field_validator("ca", "cert", "key")
    @classmethod
    def _path_is_absolute(cls, path: Path | None) -> Path | None:
        return path if path is None or cls.allows_relative_paths else require_absolute(path)

    @model_validator(mode="after")
    def _key_has_cert(self) -> Self:
        if self.key is not None and self.cert is None:
            raise ValueError("key requires cert")
        return self

    @property
    def client_tls(self) -> Tls:
        return Tls(self.ca, self.verify, self.cert, self.key, self.tls_server_name)


class PostgresTls(BaseModel):
    """TLS settings for connections that libpq makes."""

    model_config = ConfigDict(extra="forbid", frozen=True, defer_build=True)

    mode: Literal["disable", "allow", "prefer", "require", "verify-ca", "verify-full"] = "verify-full"
    """libpq's sslmode. With verify-full, each server's certificate must include the address that is connected to."""
    ca: AbsolutePath | None = None
    """CA certificates for verifying servers, in PEM format (sslrootcert)."""
    cert: AbsolutePath | None = None
    """Client certificate, if the servers require one (sslcert)."""
    key: AbsolutePath | None = None
    """Private key of the client certificate (sslkey)."""

    @property
    def parameters(self) -> dict[str, str]:
        """The settings as connection string parameters."""
        files = {"sslrootcert": self.ca, "sslcert": self.cert, "sslkey": self.key}
        return {"sslmode": self.mode, **{name: str(file) for name, file in files.items() if file is not None}}
