"""Finds the base backups whose files are missing from their repository, as after a bucket's lifecycle rule has deleted old objects.

pgBackRest's `info` lists a backup without looking at its files, and `verify` downloads all of them. Here the sizes in a listing of each
backup's directory are compared with the size that pgBackRest recorded.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass

from actions.postgres.archive_history import Backup
from actions.postgres.pgbackrest import Repository, Stanza
from agent.toolkit.clock import SystemClock
from agent.toolkit.instant import Instant, observer_elapsed_s

MANIFEST = "backup.manifest"
NEWEST_MAX_AGE_S = 3600.0
"""How long a listing is reused for the newest backup and those that it builds on. On S3, a listing costs a request for each directory."""
OLDER_MAX_AGE_S = 24 * 3600.0
CONCURRENT_LISTINGS = 4


@dataclass(frozen=True, slots=True)
class _Listing:
    is_complete: bool
    listed_at: Instant
    max_age_s: float


class BackupFiles:
    """Verifies that backups have their files, and remembers the results for a while."""

    def __init__(self, stanza: Stanza) -> None:
        self._stanza = stanza
        self._clock = SystemClock()
        self._listings: dict[str, _Listing] = {}

    async def incomplete(self, repository: Repository, backups: Sequence[Backup]) -> dict[str, str]:
        """Return the labels of the `backups` that lack files, their own or those of a backup that they build on, each with the reason.

        Always pass the same repository. Raises ActionError.
        """
        if not backups:
            return {}
        present = await self._stanza.backup_directories(repository) & repository.contents.keys()
        self._listings = {label: listing for label, listing in self._listings.items() if label in present and self._is_recent(listing)}
        needed = {backup.label: repository.contents[backup.label].needs for backup in backups}
        unlisted = sorted({label for labels in needed.values() for label in labels if label in present} - self._listings.keys())
        for start in range(0, len(unlisted), CONCURRENT_LISTINGS):
            await asyncio.gather(*(self._list(repository, label) for label in unlisted[start : start + CONCURRENT_LISTINGS]))
        complete = {label for label, listing in self._listings.items() if listing.is_complete}
        causes = {label: next((other for other in labels if other not in complete), None) for label, labels in needed.items()}
        return {label: _reason(label, cause) for label, cause in causes.items() if cause is not None}

    def _is_recent(self, listing: _Listing) -> bool:
        return observer_elapsed_s(listing.listed_at, self._clock.now()) < listing.max_age_s

    async def _list(self, repository: Repository, label: str) -> None:
        sizes = await self._stanza.backup_file_sizes(repository, label)
        stored_bytes = sum(size for path, size in sizes.items() if not path.startswith(MANIFEST))
        is_complete = MANIFEST in sizes and stored_bytes >= repository.contents[label].stored_bytes
        is_newest = label in repository.contents[repository.backups[-1].label].needs
        self._listings[label] = _Listing(is_complete, self._clock.now(), NEWEST_MAX_AGE_S if is_newest else OLDER_MAX_AGE_S)


def _reason(label: str, cause: str) -> str:
    return "some of its files are missing" if cause == label else f"it builds on backup {cause}, which lacks files"
