"""Derive a server's credentials, log file and upstreams from the configuration."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path

from actions.base import ActionError
from actions.instance import Login
from agent.configuration.secrets import read_login
from agent.configuration.sections.instances import Login as LoginSection


def log_of(directory: Path) -> Path:
    """Return the file for a server's stdout and stderr: next to its working directory, or inside it if the parent is not writable."""
    name = f"{directory.name}.quorate.log"
    sibling = directory.parent / name
    return sibling if os.access(sibling if sibling.exists() else directory.parent, os.W_OK) else directory / name


def login_of(section: LoginSection) -> Login:
    """Return a login that rereads its password on every use. An unreadable password raises an error now rather than later."""
    read_login(section)
    return Login(section.user, lambda: read_login(section)[1])


def upstream_of[UpstreamT](upstreams: Mapping[str, UpstreamT], leader: str) -> UpstreamT:
    """Return the leader's server. Raises ActionError if it is not in this node's configuration."""
    if leader not in upstreams:
        raise ActionError(
            f"cannot replicate from {leader}: it is not a member of the group in this node's configuration. Add it there, and reload"
        )
    return upstreams[leader]
