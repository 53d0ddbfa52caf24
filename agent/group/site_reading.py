"""What a node has read from the standby site's coordinator."""

from __future__ import annotations

from dataclasses import dataclass, field

from agent.coordination.reading import EMPTY_READING, GroupReading, ObservedTimes
from agent.decision.view import CoordinationView, StandbySite
from agent.toolkit.instant import Instant


@dataclass(slots=True)
class SiteReading:
    """The reading of the standby site. The first fields match those of GroupRuntimeState, and a move swaps them."""

    name: str
    reading: GroupReading | None = None
    observed_times: ObservedTimes = field(default_factory=ObservedTimes)
    reads_since: Instant | None = None
    session: str | None = None
    heartbeat: tuple[int, Instant] | None = None
    """The index of this node's last heartbeat there, and when it was sent."""
    contact: Instant | None = None

    def note_heartbeat(self, index: int, sent_at: Instant) -> None:
        self.heartbeat = (index, sent_at)
        self.update_contact_time()

    def update_contact_time(self) -> None:
        """Set `contact` to the send time of this node's last heartbeat, once a read of this site's coordinator includes that heartbeat.

        Any operator's order that is stored later then comes after a sign of life from this node.
        """
        if self.reading is not None and self.heartbeat is not None and self.reading.index >= self.heartbeat[0]:
            self.contact = self.heartbeat[1]

    def view(self) -> StandbySite:
        reading = self.reading or EMPTY_READING
        coordination = CoordinationView(self.observed_times.last_read_at, connected_since=self.reads_since)
        return StandbySite(self.name, coordination, reading.lease, reading.members, self.contact)
