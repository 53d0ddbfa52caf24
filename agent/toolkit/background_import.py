"""Imports a large module in a thread when it is first needed. On the event loop, the import would delay lease renewals."""

from __future__ import annotations

import asyncio
from concurrent.futures import Future, ThreadPoolExecutor
from importlib import import_module
from types import ModuleType

from agent.toolkit.waiting import shielded

_IMPORTS: dict[str, Future[ModuleType]] = {}


def start_import(name: str) -> Future[ModuleType]:
    """Start to import a module, unless that is in progress or has succeeded."""
    future = _IMPORTS.get(name)
    if future is None or (future.done() and future.exception() is not None):
        executor = ThreadPoolExecutor(1, "import")
        future = _IMPORTS[name] = executor.submit(import_module, name)
        executor.shutdown(wait=False)
    return future


async def import_in_thread(name: str) -> ModuleType:
    """Return the module once it is imported. An `import` statement for it then does not block."""
    future = start_import(name)
    if not future.done():
        await shielded(asyncio.wrap_future(future))
    return future.result()
