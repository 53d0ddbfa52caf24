"""Fixtures for configuration tests: a small valid file, which tests extend or modify, and a function that lists a text's errors."""

import textwrap
from collections.abc import Mapping
from typing import Protocol

import pytest

from agent.configuration.loader import parse
from agent.configuration.model import Configuration
from agent.toolkit.errors import ConfigurationError

BASE = """\
coordination:
  local: {path: /var/lib/quorate/coordination.sqlite}
nodes:
  pg1: {api: 127.0.0.1:8481}
  pg2: {api: 127.0.0.1:8482}
groups:
  pg-main:
    engine: postgres
    members:
      pg1: {port: 5433, data_dir: /srv/pg1}
      pg2: {port: 5434, data_dir: /srv/pg2, priority: 90}
    postgres: {socket_dir: /run/postgresql}
"""


class Problems(Protocol):
    def __call__(self, text: str, environment: Mapping[str, str] = ...) -> tuple[str, ...]: ...


@pytest.fixture
def base() -> str:
    """Return a small valid file, which tests extend or modify."""
    return BASE


@pytest.fixture
def configuration() -> Configuration:
    return parse(BASE, "base.yaml", {})


@pytest.fixture
def problems() -> Problems:
    """Return a function that lists all errors in a configuration text, without the file name. The list is empty if the text is valid."""

    def list_problems(text: str, environment: Mapping[str, str] = frozendict()) -> tuple[str, ...]:
        try:
            parse(textwrap.dedent(text), "f", environment)
        except ConfigurationError as error:
            return tuple(problem.removeprefix("f:") for problem in error.problems)
        return ()

    return list_problems
