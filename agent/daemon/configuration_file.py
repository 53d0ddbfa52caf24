"""Follows a configuration file that is delivered from outside, as a ConfigMap is. The image turns both parts on.

With QUORATE_RELOAD=auto, a change is reloaded. QUORATE_CONFIG_FALLBACK names a copy of the last text that was loaded, which is used while
the file is unusable: in a container, an agent that does not start takes its database down.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import socket
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path

import structlog

from agent.configuration.engine_section import seen_from
from agent.configuration.group_spec import local_node_name
from agent.configuration.host_needs import require_os_users
from agent.configuration.loader import digest_of, parse, read_text
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.files import StorageError, replace_file
from agent.toolkit.threads import in_thread
lazy from agent.node.start_files import unusable_start_files

log = structlog.get_logger()

RELOAD_VARIABLE = "QUORATE_RELOAD"
FALLBACK_VARIABLE = "QUORATE_CONFIG_FALLBACK"
POLL_S = 2.0
POLLS_BETWEEN_RETRIES = 30
"""A refused file is tried again, because a secret that it names may arrive after it."""
WRITE_TIMEOUT_S = 2.0


@dataclass(frozen=True, slots=True)
class Fallback:
    """The copy to use, and why the real file is unusable."""

    path: Path
    problems: tuple[str, ...]

    @property
    def sentence(self) -> str:
        return f"the configuration file is unusable, so the last one that was loaded is used ({self.path}): {self.problems[0]}"


def fallback_for(path: Path, environment: Mapping[str, str], node_option: str | None = None) -> Fallback | None:
    """Return the copy if there is one, and the file has since changed so that an agent could not start with it. Blocks."""
    copy = environment.get(FALLBACK_VARIABLE)
    saved = _text_or_none(Path(copy)) if copy else None
    if not copy or saved is None or saved == _text_or_none(path):
        return None
    try:
        configuration = parse(read_text(path), str(path), environment, skip_plugins=True)
        node = local_node_name(configuration, node_option, environment, socket.gethostname())
        require_os_users(configuration, node)
        problems = unusable_start_files(seen_from(configuration, node), node)
    except ConfigurationError as error:
        problems = error.problems
    return Fallback(Path(copy), problems) if problems else None


async def save_copy(text: str, environment: Mapping[str, str]) -> None:
    """Keep the text that is now in effect as the fallback, if there is to be one. A failure is only logged."""
    if not (copy := environment.get(FALLBACK_VARIABLE)):
        return

    def write() -> None:
        if _text_or_none(Path(copy)) != text:
            Path(copy).parent.mkdir(parents=True, exist_ok=True)
            replace_file(Path(copy), text.encode(), durable=True)

    try:
        async with asyncio.timeout(WRITE_TIMEOUT_S):
            await in_thread(write)
    except (OSError, StorageError) as error:
        sentence = f"cannot keep a copy of the configuration in {copy}; set {FALLBACK_VARIABLE} to a writable place"
        log.warning("configuration.not_copied", sentence=sentence, reason=str(error) or "timed out")


async def watch(path: Path, loaded: Callable[[], bytes], reload: Callable[[], None], *, is_rejected: bool) -> None:
    """Call `reload` after each change, once two polls have read the same text, so that a half-written file is not loaded.

    `loaded` returns the digest of the text in effect. `is_rejected` means that this agent could not start with the file as it is now.
    That text is not retried, because the reload may restart the agent.
    """

    async def read() -> bytes:
        text = await in_thread(_text_or_none, path)
        return b"" if text is None else digest_of(text)

    rejected = await read() if is_rejected else None
    previous = tried = loaded() if rejected is None else rejected
    for poll in itertools.count(1):
        await asyncio.sleep(POLL_S)
        current = await read()
        is_retry_due = poll % POLLS_BETWEEN_RETRIES == 0 and current not in (loaded(), rejected)
        if current == previous and (current != tried or is_retry_due):
            tried = current
            reload()
        previous = current


def _text_or_none(path: Path) -> str | None:
    with contextlib.suppress(ConfigurationError):
        return read_text(path)
    return None
