"""Finds every action that a package in `actions` defines, so that a contract suite can verify that it covers all of them."""

from __future__ import annotations

import importlib
import inspect
import pkgutil
from collections.abc import Iterator
from types import ModuleType

from actions.instance_action import InstanceAction


def actions_in(folder: ModuleType) -> Iterator[type[InstanceAction]]:
    """Yield the concrete action classes that are defined in the modules of `package`."""
    for found in pkgutil.iter_modules(folder.__path__):
        module = importlib.import_module(f"{folder.__name__}.{found.name}")
        for kind in vars(module).values():
            if (
                inspect.isclass(kind)
                and issubclass(kind, InstanceAction)
                and kind.__module__ == module.__name__
                and not inspect.isabstract(kind)
            ):
                yield kind
