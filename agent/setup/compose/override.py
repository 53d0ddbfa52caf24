"""Builds the Compose override file: the monitoring sidecar, and the services of a failover group. Pure."""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

import yaml

from agent.setup.own_files import MARKER

SIDECAR = "quorate"
"""The name of the monitoring sidecar's service, and of its node."""
API_PORT = 8480
DOCKER_SOCKET = "/var/run/docker.sock"
STATE_DIR = "/var/lib/quorate"
STATE_VOLUME = "quorate-state"
"""The sidecar's state. As a witness it has the group's volume instead, and keeps only its history of availability here."""
PROGRAMS_PREFIX = "quorate-programs-"
HISTORY_DIR = "/var/lib/quorate-history"
MOUNT_POINT = "/etc/quorate/stack"
SECRETS_DIR = "/etc/quorate/secrets"
"""Where the sidecar has its copies of the secrets."""
HEADER = f"{MARKER}, which replaces this file when it runs again. See docs/compose.md.\n"
Definition = dict[str, Any]


@dataclass(frozen=True, slots=True)
class Replace:
    """A value that replaces that of the original file instead of being merged with it. None removes the key."""

    value: object = None


@dataclass(frozen=True, slots=True)
class Layout:
    """What all of quorate's containers share. `directory` is quorate's directory, relative to the Compose file."""

    directory: str
    config_name: str
    version: str
    uid: int

    @property
    def image(self) -> str:
        return f"quorate:{self.version}-{self.uid}"

    @property
    def programs(self) -> str:
        """The volume with /opt/quorate. Docker fills it from the image when it creates the sidecar, so each version has its own."""
        return f"{PROGRAMS_PREFIX}{self.version}"


def agent_service(layout: Layout, node: str, state_volume: str) -> Definition:
    """Return the keys of a service that runs an agent."""
    return {
        "user": "root",  # only to prepare the container; the agent runs as another user
        "cap_add": ["CHOWN", "DAC_OVERRIDE", "KILL", "SETGID", "SETUID"],
        "environment": {
            "QUORATE_NODE": node,
            "QUORATE_CONFIG": f"{MOUNT_POINT}/{layout.config_name}",
            "QUORATE_SECRETS_FROM": f"{MOUNT_POINT}/secrets /run/secrets",
            "QUORATE_TOKEN_FILE": f"{SECRETS_DIR}/operator.token",
            "COMPOSE_PROJECT_NAME": "${COMPOSE_PROJECT_NAME:-}",
        },
        "volumes": [f"{layout.directory}:{MOUNT_POINT}:ro,z", f"{state_volume}:{STATE_DIR}"],
        "restart": "unless-stopped",
    }


def sidecar_service(layout: Layout, state_volume: str, networks: set[str], secrets: set[str], port: int, socket: str | None) -> Definition:
    """Return the monitoring sidecar. `socket` is the host's Docker socket, if a check needs it."""
    arguments = {"PYTHON_IMAGE": "${QUORATE_PYTHON_IMAGE:-python:3.15-slim-bookworm}", "USER_ID": str(layout.uid)}
    service: Definition = {"image": layout.image, "pull_policy": "never", "cap_drop": ["ALL"]}
    service |= agent_service(layout, SIDECAR, state_volume)
    service["build"] = {"context": f"{layout.directory}/image", "args": arguments}
    service["ports"] = [f"127.0.0.1:${{QUORATE_PORT:-{port}}}:{API_PORT}"]
    service["networks"] = {name: {} for name in sorted({"default", *networks})}
    service["environment"]["QUORATE_HISTORY_IN"] = STATE_DIR if state_volume == STATE_VOLUME else HISTORY_DIR
    if state_volume != STATE_VOLUME:
        service["volumes"].append(f"{STATE_VOLUME}:{HISTORY_DIR}")
    if secrets:
        service["secrets"] = sorted(secrets)
    if socket is not None:
        service["volumes"].append(f"{socket}:{DOCKER_SOCKET}")
    return service


class _Dumper(yaml.SafeDumper):
    """Writes `Replace` with Compose's tags, and repeats values instead of using anchors."""

    def ignore_aliases(self, _data: object) -> bool:
        return True

    def represent_replacement(self, replacement: Replace) -> yaml.Node:
        node = self.represent_data(replacement.value)
        node.tag = "!reset" if replacement.value is None else "!override"
        return node


_Dumper.add_representer(Replace, _Dumper.represent_replacement)


def render_override(sections: Mapping[str, Definition]) -> str:
    return HEADER + yaml.dump(dict(sections), Dumper=_Dumper, sort_keys=False, default_flow_style=False, width=math.inf)
