"""The job stores of one node. There is one, or one for each of two sites that have their own coordinator.

A job begins in the store of its group's active site, and stays there until it has ended.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping

from agent.decision import sites
from agent.jobs.host import Host
from agent.jobs.record import Job, Summary
from agent.jobs.rules import merged_summaries
from agent.jobs.store import JobStore
from agent.toolkit.errors import CoordinationError


class JobStores:
    """Chooses the store for a write, and combines the stores for a read."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._two_site_loops = {name: host.loops[name] for name in host.loops if host.groups.active_site(name) is not None}
        by_site = next((loop.context.two_sites.by_site for loop in self._two_site_loops.values()), {})
        local_site = host.configuration.nodes[host.node].site
        self._by_site = {site: JobStore(host.coordinator if site == local_site else other) for site, other in by_site.items()}
        self.all = tuple(self._by_site.values()) or (JobStore(host.coordinator),)
        self._local_store = next(store for store in self.all if store.coordinator is host.coordinator)

    def for_subject(self, subject: str) -> JobStore:
        """Return the store in which the subject's jobs now begin."""
        site = self._host.groups.active_site(subject)
        return self._local_store if site is None else self._by_site[site]

    def moved_to_site(self, job: Job, store: JobStore) -> str:
        """Return the site to which the job's group has moved since the job began, or an empty string if it has not moved.

        A move counts only if this node has seen a later epoch than the job's. Otherwise the job may have begun after a move that this node
        has not seen yet.
        """
        loop = self._two_site_loops.get(job.subject)
        if loop is None or self.for_subject(job.subject) is store or loop.context.runtime_state.highest_seen.epoch <= job.epoch:
            return ""
        return self._host.groups.active_site(job.subject) or ""

    def reachable(self) -> tuple[JobStore, ...]:
        """Return the stores of the reachable sites, or all stores if none is reachable. A request to another store would only time out."""
        now = self._host.clock.now()
        reachable_sites = set()
        for view in (loop.view for loop in self._two_site_loops.values() if loop.view is not None):
            if sites.has_recent_read(view.coordination, view.group, now):
                reachable_sites.add(view.group.active_site)
            if view.standby_site is not None and sites.is_standby_site_reachable(view, now):
                reachable_sites.add(view.standby_site.name)
        return tuple(store for site, store in self._by_site.items() if site in reachable_sites) or self.all

    async def read[T](self, request: Callable[[JobStore], Awaitable[T]]) -> list[T]:
        """Send the request to each reachable store and return the results. Raise CoordinationError if no store responds."""
        errors: list[CoordinationError] = []

        async def attempt(store: JobStore) -> list[T]:
            try:
                return [await request(store)]
            except CoordinationError as error:
                errors.append(error)
                return []

        results = [result for store_results in await asyncio.gather(*map(attempt, self.reachable())) for result in store_results]
        if not results:
            raise errors[0]
        return results

    async def open_jobs(self) -> list[Job]:
        all_jobs = (open_job.job for jobs in await self.read(JobStore.open_jobs) for open_job in jobs.values())
        return sorted(all_jobs, key=lambda job: job.subject)

    async def summaries(self) -> Mapping[tuple[str, str], Summary]:
        return merged_summaries(await self.read(JobStore.summaries))

    async def find(self, identity: str) -> tuple[JobStore, Job] | None:
        """Return an open job or a report with its store, or None. Raise CoordinationError if it may be in a store that does not respond."""
        reachable = self.reachable()
        failure = None
        for store in sorted(self.all, key=lambda store: store not in reachable):
            try:
                if (job := await store.find(identity)) is not None:
                    return store, job
            except CoordinationError as error:
                failure = error
        if failure is not None:
            raise failure
        return None
