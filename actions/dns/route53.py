"""Update records in an Amazon Route 53 hosted zone. An atomic batch deletes exactly the records that were read and creates the new ones.

This is a compare-and-set: if the records have changed in the meantime, the deletion finds nothing and the batch fails.
"""

from __future__ import annotations

from typing import ClassVar

from pydantic import BaseModel

from actions.dns.route53_options import Route53Options
from actions.dns.zone import Change, DnsEndpoint, Found, Place, Records, RecordType, as_written, normal


class Route53(DnsEndpoint[Route53Options]):
    """Updates the records of one hosted zone."""

    kind: ClassVar[str] = "route53"
    options_model: ClassVar[type[BaseModel]] = Route53Options
    leads_by: ClassVar[str] = "a DNS record at Amazon Route 53 (`pip install 'quorate[route53]'`)"
    example: ClassVar[str] = """\
- dns:
    provider: route53           # Amazon Route 53 (pip install 'quorate[route53]')
    name: db                    # this key, and those below without a comment, work as for rfc2136
    zone: example.test
    ttl: 5
    addresses: {}
    zone_id: Z0123456789ABC
    set_identifier: quorate     # manage the PRIMARY record of a failover pair; default: a simple record
    health_check: 01234567-89ab-cdef-0123-456789abcdef   # the health check of that PRIMARY record
    profile: quorate            # a profile in the shared AWS configuration; default: boto3's credential chain
    endpoint_url: https://route53.amazonaws.com   # an alternative URL for the API
"""

    def __init__(self, options: Route53Options) -> None:
        from actions.dns.route53_client import Route53Client  # noqa: PLC0415 - validating a configuration must not import boto3

        super().__init__(options)
        self._client = Route53Client(options)

    async def read(self, places: tuple[Place, ...]) -> Found:
        found = {place: await self._read_one(place) for place in places}
        return {place: records for place, records in found.items() if records is not None}

    async def _read_one(self, place: Place) -> Records | None:
        said = await self._client.ask(
            lambda client: client.list_resource_record_sets(
                HostedZoneId=self._options.zone_id, StartRecordName=f"{place.name}.", StartRecordType=place.type.value, MaxItems="20"
            )
        )
        for each in said["ResourceRecordSets"]:
            is_it = each["Name"].rstrip(".").lower() == place.name and each["Type"] == place.type
            if is_it and each.get("SetIdentifier") == self._identifier(place):
                written = [record["Value"] for record in each.get("ResourceRecords", ())]
                values = frozenset(normal(place.type, value) for value in written)
                return Records(values, each.get("TTL", 0), (each.get("HealthCheckId", ""), *written))
        return None

    async def close(self) -> None:
        await self._client.close()

    def _identifier(self, place: Place) -> str | None:
        return None if place.type is RecordType.TXT else self._options.set_identifier

    async def write(self, changes: tuple[Change, ...]) -> None:
        batch = [
            {"Action": action, "ResourceRecordSet": self._record_set(change.place, records, health_check)}
            for change in changes
            for action, records, health_check in (
                ("DELETE", change.before, change.before.identities[0] if change.before else ""),
                ("CREATE", change.after, self._options.health_check or ""),
            )
            if records is not None
        ]
        await self._client.ask(
            lambda client: client.change_resource_record_sets(HostedZoneId=self._options.zone_id, ChangeBatch={"Changes": batch})
        )

    def _record_set(self, place: Place, records: Records, health_check: str) -> dict[str, object]:
        values = records.identities[1:] or as_written(place.type, records)  # a deletion must repeat the spelling that was read
        plain: dict[str, object] = {
            "Name": f"{place.name}.",
            "Type": place.type.value,
            "TTL": records.ttl,
            "ResourceRecords": [{"Value": value} for value in values],
        }
        identifier = self._identifier(place)
        if identifier is None:
            return plain
        checked = {"HealthCheckId": health_check} if health_check else {}
        return {**plain, "SetIdentifier": identifier, "Failover": "PRIMARY", **checked}
