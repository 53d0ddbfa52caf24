"""A lock-free cached property. Pure.

Before Python 3.12, `functools.cached_property` takes a lock on each first access. The core makes hundreds of those for each decision, in a
single thread.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Generic, TypeVar

T = TypeVar("T")


class once(Generic[T]):  # noqa: N801 - used as a decorator
    """A property that caches its value in the object's `__dict__`, where Python then finds it without calling this descriptor."""

    def __init__(self, func: Callable[[Any], T]) -> None:
        self.func = func
        self.name = func.__name__
        self.__doc__ = func.__doc__

    def __get__(self, instance: Any, _: type | None = None) -> T:
        value = instance.__dict__[self.name] = self.func(instance)
        return value
