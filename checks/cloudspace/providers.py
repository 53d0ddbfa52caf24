"""Discovers cloudspace providers by file name, so that adding one needs no change elsewhere."""

from __future__ import annotations

import functools
import importlib
import operator
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

from pydantic import Field

from checks.cloudspace.provider import ProviderOptions


def provider_options() -> tuple[type[ProviderOptions], ...]:
    """Return the options class of every provider, sorted by file name."""
    directory = Path(__file__).parent
    modules = [importlib.import_module(f"checks.cloudspace.{path.stem}") for path in sorted(directory.glob("provider_*.py"))]
    return tuple(value for module in modules for value in vars(module).values() if _is_defined_in(module.__name__, value))


def _is_defined_in(module: str, value: Any) -> bool:
    return isinstance(value, type) and issubclass(value, ProviderOptions) and value.__module__ == module


if TYPE_CHECKING:
    AnyProvider = ProviderOptions
else:
    AnyProvider = Annotated[functools.reduce(operator.or_, provider_options()), Field(discriminator="type")]
"""The options of one provider, by its `type`."""
