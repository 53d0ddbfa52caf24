"""What a node has read from the standby site's coordinator."""

from __future__ import annotations

from dataclasses import dataclass, field

from agent.coordination.reading import NOTHING, GroupReading, Sightings
from agent.decision.view import CoordinationView, StandbySite
from agent.toolkit.instant import Instant


@dataclass(slots=True)
class SiteReading:
    """The reading of the standby site. The first fields match those of GroupRuntimeState, and a move swaps them."""

    name: str
    reading: GroupReading | None = None
    sightings: Sightings = field(default_factory=Sightings)
    reads_since: Instant | None = None
    session: str | None = None
    heartbeat: tuple[int, Instant] | None = None
    """The index of this node's last heartbeat there, and when it was sent."""
    contact: Instant | None = None

    def note_heartbeat(self, index: int, sent: Instant) -> None:
        self.heartbeat = (index, sent)
        self.date_contact()

    def date_contact(self) -> None:
        """Date the contact by the last heartbeat once a reading includes it. Any order that is stored later then follows a sign of life."""
        if self.reading is not None and self.heartbeat is not None and self.reading.index >= self.heartbeat[0]:
            self.contact = self.heartbeat[1]

    def view(self) -> StandbySite:
        reading = self.reading or NOTHING
        coordination = CoordinationView(self.sightings.answered, since=self.reads_since)
        return StandbySite(self.name, coordination, reading.lease, reading.members, self.contact)
