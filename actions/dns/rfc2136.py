"""Update records with dynamic updates (RFC 2136) signed with TSIG, the only protocol here with a true compare-and-set.

One message contains the epoch that was read (as a prerequisite) and the new records, and the primary server applies it atomically. The
update is complete when every authoritative server returns the new records.
"""

from __future__ import annotations

from typing import ClassVar

from pydantic import BaseModel

from actions.dns.name_servers import Answer, NameServer, served_state
from actions.dns.records import Change, DesiredSets, Listing, RecordKey
from actions.dns.rfc2136_options import Rfc2136Options
from actions.dns.zone import DnsEndpoint
from actions.endpoint import EndpointState, Leader
lazy from actions.dns.rfc2136_servers import ZoneServers


class Rfc2136(DnsEndpoint[Rfc2136Options]):
    """Updates the records of one zone and verifies them on all its servers."""

    kind: ClassVar[str] = "rfc2136"
    options_model: ClassVar[type[BaseModel]] = Rfc2136Options
    description: ClassVar[str] = "a DNS record on your own server: BIND, Knot or PowerDNS (needs the extra `dns`)"
    example: ClassVar[str] = """\
- dns:                          # a DNS record for the leader; checked and corrected every 10 s, and never delays a failover
    provider: rfc2136           # dynamic updates on your own server: BIND, Knot, PowerDNS (needs the extra dns)
    name: db                    # relative to the zone, or a list such as [db, db-rw]; @ is the zone apex
    zone: example.test
    ttl: 5                      # the TTL of the records, in seconds
    addresses:                  # by member, or by site if the group has `sites`; default: the member's address in `nodes`
      pg1: [192.0.2.11, "2001:db8::11"]   # IP addresses, or one host name for a CNAME: [lb.example.test]
    server: 192.0.2.53          # the zone's primary, with :PORT if it is not 53
    tsig_file: /etc/quorate/tsig.key   # from tsig-keygen; the key must be allowed to update NAME and _quorate.NAME (TXT)
    secondaries: [192.0.2.54]   # must serve a change before it is complete; default: the zone's NS records
"""

    def __init__(self, options: Rfc2136Options) -> None:
        self._servers = ZoneServers(options)
        super().__init__(options, options.secondaries, self._servers.read_from)

    async def read(self, keys: tuple[RecordKey, ...]) -> Listing:
        return Listing(await self._servers.read_from(self._servers.primary, self._options.zone, keys))

    async def find_name_servers(self, port: int = 53) -> tuple[NameServer, ...]:  # noqa: ARG002 - they use the primary's
        servers = await super().find_name_servers(self._servers.primary[1])
        return tuple(server for server in servers if (server.host, server.port) != self._servers.primary)

    def state_at_name_servers(self, written: EndpointState, answers: tuple[Answer, ...], stored: DesiredSets) -> EndpointState:
        """The stored records are the answer of the primary, which is a name server too."""
        primary = Answer(self._options.server, {key: records for key, records in stored.items() if records is not None})
        return served_state(written, (primary, *answers), stored)

    async def write(self, changes: tuple[Change, ...], current: Listing) -> None:  # noqa: ARG002 - the changes have all it needs
        await self._servers.write(changes)

    async def verify_access(self, candidate: Leader) -> None:
        """Delete records that do not exist. Unlike prerequisites, they are subject to the key's policy for each name and type."""
        await self._servers.delete(self._unused_records(candidate))
