"""Patches parts of the agent in this process and restores them. Mutants are built from these patches; nothing else may use them."""

import sys
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager

Patch = AbstractContextManager[None]
"""Removes a rule for the duration of a `with` block."""


@contextmanager
def patch_member(owner: type, name: str, new: object) -> Iterator[None]:
    """Replace a method or property of a class."""
    old = owner.__dict__[name]
    setattr(owner, name, new)
    try:
        yield
    finally:
        setattr(owner, name, old)


@contextmanager
def patch_everywhere(old: object, new: object) -> Iterator[None]:
    """Replace a function or value in every agent module that has a name for it."""
    references = [
        (module, name)
        for module_name, module in tuple(sys.modules.items())
        if module_name.startswith(("agent.", "tests.simulator.")) and not module_name.startswith("tests.simulator.mutants.")
        for name, value in tuple(vars(module).items())
        if value is old
    ]
    if not references:
        raise ValueError(f"{old!r} was not found in any of quorate's modules")
    for module, name in references:
        setattr(module, name, new)
    try:
        yield
    finally:
        for module, name in references:
            setattr(module, name, old)


@contextmanager
def patch_all(*patches: Patch) -> Iterator[None]:
    """Apply several patches at once. This is needed when a second rule would hide the absence of the first."""
    with ExitStack() as stack:
        for patch in patches:
            stack.enter_context(patch)
        yield
