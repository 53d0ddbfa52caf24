"""The settings imported from one source, in the structure of quorate.yaml. All importers return this, so one merge serves all."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import TypeAlias

from agent.setup.settings import Settings

Value: TypeAlias = "str | int | bool | list[Value] | dict[str, Value]"
Keys: TypeAlias = dict[str, Value]

SECRETS_FOLDER = "/etc/quorate"
LONGEST_NAME = 63
API_PORT = 8480


@dataclass(frozen=True, slots=True)
class Remark:
    """A note on a source setting that has no equivalent in quorate.yaml, or works differently."""

    what: str
    """Where it stands there."""
    sentence: str
    """What quorate does instead, or what is left to do."""


@dataclass(slots=True)
class Reading:
    """The result of one import. `keys` is a part of quorate.yaml, and `secrets` maps file names to their contents."""

    keys: Keys = field(default_factory=dict)
    secrets: dict[str, str] = field(default_factory=dict)
    remarks: list[Remark] = field(default_factory=list)

    def put(self, place: Iterable[str], value: Value | None) -> None:
        """Put a value where quorate.yaml has it. None: it is not known."""
        if value is None:
            return
        *above, last = place
        found = self.keys
        for step in above:
            below = found.setdefault(step, {})
            assert isinstance(below, dict), f"{step} holds a value"
            found = below
        found[last] = value

    def keep_secret(self, name: str, secret: str) -> str:
        """Put a password into a file of its own; the file's path as the configuration has it."""
        self.secrets[name] = secret
        return f"{SECRETS_FOLDER}/{name}"

    def login(self, name: str, user: str | None, password: str | None) -> Value | None:
        """A login as the configuration has it; None: nobody said who."""
        if user is None:
            return None
        if password is None:
            return {"user": user}
        if "${" in password:  # quorate.yaml knows variables, too; a file does not
            return {"user": user, "password": password}
        return {"user": user, "password_file": self.keep_secret(f"{name}.password", password)}

    def remark(self, what: str, sentence: str) -> None:
        """Once each."""
        if (said := Remark(what, sentence)) not in self.remarks:
            self.remarks.append(said)

    def remark_rest(self, settings: Settings, instead: Mapping[str, str]) -> None:
        """What was not used, with what quorate does instead. `instead`: by place or the beginning of one; empty: nothing is lost."""
        told: dict[str, list[str]] = {}
        for place in settings.left_over():
            steps = place.split(".")
            known = next((known for n in range(len(steps), 0, -1) if (known := ".".join(steps[:n])) in instead), None)
            told.setdefault(NO_EQUAL if known is None else instead[known], []).append(place)
        for sentence, places in told.items():
            if sentence:
                self.remark(", ".join(places), sentence)


NO_EQUAL = "quorate has no equivalent setting"


def name_of(text: str) -> str:
    """A name as quorate.yaml takes it: lower-case letters, digits, `-` and `_`."""
    kept = re.sub(r"[^a-z0-9_-]+", "-", text.lower()).strip("-_")
    return kept[:LONGEST_NAME].rstrip("-_") or "node"


def name_at(host: str, kind: str = "node") -> str:
    """A name for the node at this host, where nobody says one."""
    return name_of(f"{kind}-{host}" if host[:1].isdigit() else host)


def node_at(address: str) -> Keys:
    """A node whose services and whose agent answer there."""
    return {"address": address, "api": with_port(address, API_PORT)}


def host_and_port(text: str, port: int) -> tuple[str, int]:
    """`HOST:PORT`, `[ADDRESS]:PORT` or a host alone, whose port is the given one."""
    matched = re.fullmatch(r"(\[[^\]]+\]|\$\{[^}]*\}|[^:]+)(?::([0-9]{1,5}))?", text)
    if matched is None:
        return text, port  # an IPv6 address alone
    return matched[1].strip("[]"), int(matched[2] or port)


def with_port(host: str, port: int) -> str:
    """Both in one, as URLs have it."""
    return f"[{host}]:{port}" if ":" in host and "$" not in host else f"{host}:{port}"


def seconds(text: str | None) -> str | None:
    """A duration for quorate.yaml out of a number of seconds."""
    return f"{text}s" if text is not None and re.fullmatch(r"[0-9]+(\.[0-9]+)?", text) and float(text) > 0 else None
