"""The TLS keys of every configuration section that connects to a server."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Annotated, ClassVar, Self

from pydantic import AfterValidator, BaseModel, ConfigDict, field_validator, model_validator

from agent.toolkit.option_types import absolute
from agent.toolkit.tls import Tls


def _server_name(name: str) -> str:
    if re.fullmatch(r"[\w:-]{1,63}(\.[\w-]{1,63})*\.?", name) is None:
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
        return path if path is None or cls.allows_relative_paths else absolute(path)

    @model_validator(mode="after")
    def _key_has_cert(self) -> Self:
        if self.key is not None and self.cert is None:
            raise ValueError("key requires cert")
        return self

    @property
    def client_tls(self) -> Tls:
        return Tls(self.ca, self.verify, self.cert, self.key, self.tls_server_name)
