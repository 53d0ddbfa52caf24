"""Update records in an Amazon Route 53 hosted zone. An atomic batch deletes exactly the records that were read and creates the new ones.

This is a compare-and-set: if the records have changed in the meantime, the deletion finds nothing and the batch fails.
"""

from __future__ import annotations

import contextlib
from typing import ClassVar

from pydantic import BaseModel

from actions.dns.route53_options import Route53Options
from actions.dns.zone import (
    Change,
    ConcurrentUpdate,
    DnsEndpoint,
    RecordKey,
    Records,
    RecordSets,
    RecordType,
    normalise_value,
    zone_file_values,
)
from actions.endpoint import Leader


class Route53(DnsEndpoint[Route53Options]):
    """Updates the records of one hosted zone."""

    kind: ClassVar[str] = "route53"
    options_model: ClassVar[type[BaseModel]] = Route53Options
    description: ClassVar[str] = "a DNS record at Amazon Route 53 (`pip install 'quorate[route53]'`)"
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

    async def read(self, keys: tuple[RecordKey, ...]) -> RecordSets:
        record_sets = {key: await self._read_record_set(key) for key in keys}
        return {key: records for key, records in record_sets.items() if records is not None}

    async def _read_record_set(self, key: RecordKey) -> Records | None:
        response = await self._client.call(
            lambda client: client.list_resource_record_sets(
                HostedZoneId=self._options.zone_id, StartRecordName=f"{key.name}.", StartRecordType=key.type.value, MaxItems="20"
            )
        )
        for record_set in response["ResourceRecordSets"]:
            is_match = record_set["Name"].rstrip(".").lower() == key.name and record_set["Type"] == key.type
            if is_match and record_set.get("SetIdentifier") == self._set_identifier(key):
                raw_values = [record["Value"] for record in record_set.get("ResourceRecords", ())]
                values = frozenset(normalise_value(key.type, value) for value in raw_values)
                return Records(values, record_set.get("TTL", 0), (record_set.get("HealthCheckId", ""), *raw_values))
        return None

    async def close(self) -> None:
        await self._client.close()

    def _set_identifier(self, key: RecordKey) -> str | None:
        return None if key.type is RecordType.TXT else self._options.set_identifier

    async def write(self, changes: tuple[Change, ...]) -> None:
        batch = [
            {"Action": action, "ResourceRecordSet": self._record_set(change.key, records, health_check)}
            for change in changes
            for action, records, health_check in (
                ("DELETE", change.before, change.before.provider_ids[0] if change.before and change.before.provider_ids else ""),
                ("CREATE", change.after, self._options.health_check or ""),
            )
            if records is not None
        ]
        await self._client.call(
            lambda client: client.change_resource_record_sets(HostedZoneId=self._options.zone_id, ChangeBatch={"Changes": batch})
        )

    async def verify_access(self, candidate: Leader) -> None:
        """Delete records that do not exist. Route 53 rejects the batch as invalid only after it has authorised it."""
        with contextlib.suppress(ConcurrentUpdate):
            await self.write(tuple(Change(key, records, None) for key, records in self._unused_records(candidate).items()))

    def _record_set(self, key: RecordKey, records: Records, health_check: str) -> dict[str, object]:
        values = records.provider_ids[1:] or zone_file_values(key.type, records)  # a deletion must repeat the spelling that was read
        record_set: dict[str, object] = {
            "Name": f"{key.name}.",
            "Type": key.type.value,
            "TTL": records.ttl,
            "ResourceRecords": [{"Value": value} for value in values],
        }
        identifier = self._set_identifier(key)
        if identifier is None:
            return record_set
        health_check_field = {"HealthCheckId": health_check} if health_check else {}
        return {**record_set, "SetIdentifier": identifier, "Failover": "PRIMARY", **health_check_field}
