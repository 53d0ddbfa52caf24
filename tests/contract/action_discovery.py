"""Finds every action that a package in `actions` defines, so that a contract suite can verify that it covers all of them."""

import importlib
import inspect
import pkgutil
from collections.abc import Iterator
from types import ModuleType

from actions.instance_action import InstanceAction


def actions_in(package: ModuleType) -> Iterator[type[InstanceAction]]:
    """Yield the concrete action classes that are defined in the modules of `package`."""
    for module_info in pkgutil.iter_modules(package.__path__):
        module = importlib.import_module(f"{package.__name__}.{module_info.name}")
        for action_type in vars(module).values():
            if (
                inspect.isclass(action_type)
                and issubclass(action_type, InstanceAction)
                and action_type.__module__ == module.__name__
                and not inspect.isabstract(action_type)
            ):
                yield action_type
