"""Reads from a service's Dockerfile what `init` needs in order to recognise it: the base image, the command and small copied files."""

from __future__ import annotations

import contextlib
import json
import re
import shlex
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path, PurePosixPath

from agent.configuration.loader import read_text
from agent.setup.compose.interpolation import interpolate
from agent.toolkit.errors import ConfigurationError

MAX_FILES = 20
CONFIGURATION_SUFFIXES = (".yml", ".yaml", ".conf")
_INSTRUCTION = re.compile(r"^[ \t]*(FROM|ARG|CMD|ENTRYPOINT|COPY|ADD)[ \t]+(.+)$", re.IGNORECASE | re.MULTILINE)


@dataclass(frozen=True, slots=True)
class BuiltImage:
    """One stage of a Dockerfile. `base` is empty if it is unknown."""

    base: str = ""
    entrypoint: tuple[str, ...] = ()
    command: tuple[str, ...] = ()
    files: Mapping[str, str] = field(default_factory=dict)
    """The text of each configuration file that is copied in, by its path in the image."""


def parse_dockerfile(text: str, context: Path, arguments: Mapping[str, str], target: str) -> BuiltImage:
    """Return the stage `target`, or the last one if that is empty."""
    text = re.sub(r"\\[ \t]*\n", " ", re.sub(r"(?m)^[ \t]*#.*\n", "", text))
    variables = dict(arguments)
    stages: dict[str, BuiltImage] = {}
    name = ""
    for number, (keyword, rest) in enumerate((keyword.upper(), rest) for keyword, rest in _INSTRUCTION.findall(text)):
        words = _words(rest)
        operands = [word for word in words if not word.startswith("--")]
        if keyword == "ARG" and not stages:
            variables = {key: value for key, _, value in (word.partition("=") for word in words)} | variables
        elif keyword == "FROM" and operands:
            base = interpolate(operands[0], variables)
            name = operands[2].lower() if len(operands) == 3 else str(number)
            stages[name] = stages.get(base.lower(), BuiltImage(base))
        elif stages and keyword == "CMD":
            stages[name] = replace(stages[name], command=tuple(words))
        elif stages and keyword == "ENTRYPOINT":
            stages[name] = replace(stages[name], entrypoint=tuple(words))
        elif stages and keyword in ("COPY", "ADD") and "--from" not in rest and len(stages[name].files) < MAX_FILES:
            stages[name] = replace(stages[name], files={**stages[name].files, **dict(_copied(context, operands))})
    return stages.get(target.lower() or name, BuiltImage())


def _words(text: str) -> list[str]:
    with contextlib.suppress(ValueError, RecursionError):
        if text.startswith("["):
            return [str(word) for word in json.loads(text)]
    with contextlib.suppress(ValueError):
        return shlex.split(text)
    return text.split()


def _copied(context: Path, operands: list[str]) -> Iterator[tuple[str, str]]:
    for source in operands[:-1][:MAX_FILES]:
        destination = PurePosixPath("/", operands[-1])
        with contextlib.suppress(ConfigurationError, OSError, ValueError):
            path = context / source.lstrip("/")
            for file in sorted(path.iterdir())[:MAX_FILES] if path.is_dir() else [path]:
                if file.suffix in CONFIGURATION_SUFFIXES:
                    yield str(destination if destination.suffix else destination / file.name), read_text(file, errors="replace")
