"""A lock-free cached property. Pure.

`functools.cached_property` takes a lock at each first question (until Python 3.12). The core asks hundreds of them a turn, in one thread.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Generic, TypeVar

T = TypeVar("T")


class once(Generic[T]):  # noqa: N801 - it is read as a decorator
    """A property that keeps its first answer in the object's `__dict__`, where Python finds it without asking here again."""

    def __init__(self, func: Callable[[Any], T]) -> None:
        self.func = func
        self.name = func.__name__
        self.__doc__ = func.__doc__

    def __get__(self, owner: Any, _: type | None = None) -> T:
        said = owner.__dict__[self.name] = self.func(owner)
        return said
