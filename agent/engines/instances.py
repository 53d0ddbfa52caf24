"""Derive a server's credentials, log file and upstreams from the configuration."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path
from typing import TypeVar

from actions.base import ActionError
from actions.instance import Login
from agent.configuration.instances import Login as LoginSection
from agent.configuration.secrets import read_login

UpstreamT = TypeVar("UpstreamT")


def log_of(folder: Path) -> Path:
    """What a server prints to nobody's log: beside the folder that it works in; in it, where the one above is somebody else's."""
    name = f"{folder.name}.quorate.log"
    beside = folder.parent / name
    return beside if os.access(beside if beside.exists() else folder.parent, os.W_OK) else folder / name


def login_of(section: LoginSection) -> Login:
    """As this user, with the password of each moment. One that cannot be read is told now."""
    read_login(section)
    return Login(section.user, lambda: read_login(section)[1])


def upstream_of(upstreams: Mapping[str, UpstreamT], leader: str) -> UpstreamT:
    """The leader's server. Raises ActionError if this node's configuration does not have it."""
    if leader not in upstreams:
        raise ActionError(
            f"cannot replicate from {leader}: it is not a member of the group in this node's configuration. Add it there, and reload"
        )
    return upstreams[leader]
