"""Shared code of the Redis and Sentinel checks: authentication options and one session per run."""

from __future__ import annotations

import ssl
from contextlib import AbstractAsyncContextManager
from importlib import import_module
from pathlib import Path

from pydantic import SecretStr, model_validator

from agent.toolkit.clients.redis_client import REDIS_MODULE
from checks.base import Level
from checks.network import Progress, TargetCheck
from checks.redis.client import Login, Session, Target, connected
from checks.secret_file import at_most_one, secret_of
from checks.tls_trust import TlsCheckOptions, context_for


class AccessOptions(TlsCheckOptions):
    """Authentication and TLS options."""

    user: str | None = None
    """The ACL user. Defaults to the `default` user."""
    password: SecretStr | None = None
    """The password. Prefer password_file."""
    password_file: Path | None = None
    """A file whose first line is the password. It is read on every run, so the password can be rotated."""

    @model_validator(mode="after")
    def _validate_login(self) -> AccessOptions:
        at_most_one("password", self.password, self.password_file)
        if self.user is not None and self.password is None and self.password_file is None:
            raise ValueError("user requires password or password_file")
        return self


class AccessCheck[AccessT: AccessOptions](TargetCheck[AccessT]):
    """A check that opens a new connection to one server on every run. Subclasses implement `_probe_target`."""

    def __init__(self, level: Level, options: AccessT, target: Target) -> None:
        super().__init__(level, options, target.name)
        import_module(REDIS_MODULE)  # a check is built in a worker or a thread, and no run has to wait for this
        self._target = target
        self._context: ssl.SSLContext | None = None

    def _session(self, progress: Progress) -> AbstractAsyncContextManager[Session]:
        """Return a context manager for an authenticated session. Raises ProbeFailed."""
        options = self.options
        if self._target.tls and self._context is None:
            self._context = context_for(options.client_tls)
        login = Login(options.user, secret_of("password_file", options.password, options.password_file))
        return connected(self._target, login, self._context, progress)
