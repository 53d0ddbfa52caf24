"""Runs `docker` and `docker compose`."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Mapping
from typing import Any

from agent.toolkit.errors import ConfigurationError, QuorateError
from agent.toolkit.text import clean

TIMEOUT_S = 60.0


class DockerError(QuorateError):
    """A Docker command could not be run, or has failed."""


def run_docker(*arguments: str, stdin: str = "", timeout_s: float = TIMEOUT_S) -> str:
    """Run a Docker command and return its output. Raises DockerError with the last line of its error output."""
    try:
        result = subprocess.run(
            ("docker", *arguments),  # noqa: S607 - the user's own Docker, wherever it is installed
            input=stdin.encode("utf-8", "surrogateescape"),
            capture_output=True,
            timeout=timeout_s,
            check=False,
        )
    except OSError as error:
        raise DockerError(f"cannot run docker: {error.strerror}") from None
    except subprocess.TimeoutExpired:
        raise DockerError(f"docker did not finish within {timeout_s:g} s") from None
    if result.returncode != 0:
        lines = [line for line in (result.stderr or result.stdout).decode("utf-8", "replace").splitlines() if line.strip()]
        errors = [line for line in lines if "level=warning" not in line]
        raise DockerError(clean(" ".join(errors[-3:]) or f"docker exited with code {result.returncode}", 600))
    return result.stdout.decode("utf-8", "surrogateescape")


def run_compose(options: tuple[str, ...], *arguments: str, stdin: str = "", timeout_s: float = TIMEOUT_S) -> str:
    """Run `docker compose` with the options that select a project's files. Raises DockerError."""
    return run_docker("compose", *options, *arguments, stdin=stdin, timeout_s=timeout_s)


def read_config(options: tuple[str, ...], *arguments: str, services: Mapping[str, object] | None = None) -> dict[str, Any]:
    """Return a project as Compose resolves it. `services` takes the place of its files. Raises DockerError."""
    stdin = "" if services is None else json.dumps({"name": "quorate", "services": services}, ensure_ascii=False)
    text = run_compose((*options, *(("-f", "-") if stdin else ())), "config", "--format", "json", *arguments, stdin=stdin)
    project: dict[str, Any] = json.loads(text.replace("$$", "$"))  # Compose prints each $ as $$
    return project


def require_compose() -> None:
    """Raise ConfigurationError unless Compose is installed."""
    try:
        run_docker("compose", "version")
    except DockerError as error:
        advice = "install Docker's Compose plugin, or run this command on the stack's host"
        raise ConfigurationError((f"`docker compose` is needed to read a Compose file, but does not run ({error}); {advice}",)) from None
