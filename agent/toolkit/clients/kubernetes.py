"""The address of a Kubernetes cluster and the source of its credentials: a kubeconfig, the options or the agent's pod."""

from __future__ import annotations

import base64
import json
import os
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from pydantic import SecretStr

from agent.toolkit.hosts import with_port
from agent.toolkit.security.tls import Tls

SERVICE_ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")


@dataclass(frozen=True, slots=True)
class CredentialCommand:
    """A credential plugin: a command that prints an ExecCredential."""

    command: tuple[str, ...]
    api_version: str
    environment: Mapping[str, str] = field(default_factory=dict, repr=False)
    cluster: Mapping[str, object] | None = field(default=None, repr=False)
    """The description of the cluster, if the plugin asks for it."""


@dataclass(frozen=True, slots=True)
class Access:
    """How to reach one cluster."""

    url: str
    tls: Tls = field(default_factory=Tls)
    token: SecretStr | None = None
    token_file: Path | None = None
    command: CredentialCommand | None = None
    impersonation: tuple[tuple[str, str], ...] = ()
    """Request headers. A name may occur several times."""
    source: str = "the kubeconfig"
    """What the operator has to renew when the credentials expire."""

    @property
    def is_anonymous(self) -> bool:
        return self.token is None and self.token_file is None and self.command is None and self.tls.cert is None


def in_cluster() -> Access | None:
    """Return the API server's address and the credentials of the pod's service account, or None outside a pod that has one."""
    token_file = SERVICE_ACCOUNT / "token"
    host = os.environ.get("KUBERNETES_SERVICE_HOST")
    port = os.environ.get("KUBERNETES_SERVICE_PORT", "443")
    if not host or not token_file.exists():
        return None
    url = f"https://{with_port(host, port)}"
    return Access(url, Tls(ca=SERVICE_ACCOUNT / "ca.crt"), token_file=token_file, source="the pod's service account token")


def claim_of(token: str, *path: str) -> object:
    """Return a claim of a JSON Web Token, without verification, or None if it has none. `path` leads through nested objects."""
    try:
        _, payload, _ = token.split(".")
        standard = payload.replace("-", "+").replace("_", "/")  # urlsafe_b64decode warns about the other alphabet from Python 3.15 on
        value = json.loads(base64.b64decode(standard + "=" * (-len(payload) % 4)))
    except ValueError, RecursionError:
        return None
    for key in path:
        value = value.get(key) if isinstance(value, dict) else None
    return value
