"""Update records with dynamic updates (RFC 2136) signed with TSIG, the only protocol here with a true compare-and-set.

One message contains the epoch that was read (as a prerequisite) and the new records, and the primary server applies it atomically. The
update is complete when every authoritative server returns the new records.
"""

from __future__ import annotations

from typing import ClassVar

from pydantic import BaseModel

from actions.dns.rfc2136_options import Rfc2136Options
from actions.dns.zone import Change, DnsEndpoint, RecordKey, RecordSets, ServerRecords
from actions.endpoint import Leader


class Rfc2136(DnsEndpoint[Rfc2136Options]):
    """Updates the records of one zone and verifies them on all its servers."""

    kind: ClassVar[str] = "rfc2136"
    options_model: ClassVar[type[BaseModel]] = Rfc2136Options
    description: ClassVar[str] = "a DNS record on your own server: BIND, Knot, PowerDNS or Windows (`pip install 'quorate[dns]'`)"
    example: ClassVar[str] = """\
- dns:                          # a DNS record for the leader; checked and corrected every 10 s, and never delays a failover
    provider: rfc2136           # dynamic updates on your own server: BIND, Knot, PowerDNS (pip install 'quorate[dns]')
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
        from actions.dns.rfc2136_servers import ZoneServers  # noqa: PLC0415 - validating a configuration must not import dnspython

        super().__init__(options)
        self._servers = ZoneServers(options)

    async def read(self, keys: tuple[RecordKey, ...]) -> RecordSets:
        return await self._servers.read(keys)

    async def read_everywhere(self, keys: tuple[RecordKey, ...]) -> tuple[ServerRecords, ...]:
        return await self._servers.read_everywhere(keys)

    async def write(self, changes: tuple[Change, ...]) -> None:
        await self._servers.write(changes)

    async def verify_access(self, candidate: Leader) -> None:
        """Delete records that do not exist. Unlike prerequisites, they are subject to the key's policy for each name and type."""
        await self._servers.delete(self._unused_records(candidate))
