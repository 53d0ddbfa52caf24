"""Update records in an Amazon Route 53 hosted zone. An atomic batch deletes exactly the records that were read and creates the new ones.

This is a compare-and-set: if the records have changed in the meantime, the deletion finds nothing and the batch fails.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any, ClassVar

from pydantic import BaseModel

from actions.base import ActionError
from actions.dns.name_servers import Answer, NameServer, served_state
from actions.dns.records import (
    ADDRESS_TYPES,
    TARGET_TYPES,
    Change,
    DesiredSets,
    ForeignSet,
    Listing,
    RecordKey,
    Records,
    RecordType,
    normalise_name,
    normalise_value,
    types_excluded_by,
    zone_file_values,
)
from actions.dns.route53_options import Route53Options
from actions.dns.zone import ChangeRejected, DnsEndpoint
from actions.endpoint import EndpointState, Leader
lazy from actions.dns.route53_client import Route53Client

PRIVATE_ZONE_SERVER = "ns-0.awsdns-00.com"
"""The NS records of every private hosted zone have this name, although that server does not serve the zone."""
OUTSIDE_THE_ZONE = "is not permitted in zone"
"""Only the message tells this error from other invalid batches."""


class Route53(DnsEndpoint[Route53Options]):
    """Updates the records of one hosted zone."""

    kind: ClassVar[str] = "route53"
    options_model: ClassVar[type[BaseModel]] = Route53Options
    description: ClassVar[str] = "a DNS record at Amazon Route 53 (needs the extra `route53`)"
    example: ClassVar[str] = """\
- dns:
    provider: route53           # Amazon Route 53 (needs the extra route53)
    name: db                    # this key, and those below without a comment, work as for rfc2136
    zone: example.test
    ttl: 5
    addresses: {pg1: [lb.example.net]}
    zone_id: Z0123456789ABC
    aliases:                    # host names in addresses that get an alias record, which the zone apex can have, instead of a CNAME
      lb.example.net: {zone_id: Z0123456789DEF, ipv6: false, evaluate_target_health: false}   # the target's hosted zone; ipv6 adds AAAA
    name_servers: [192.0.2.53]  # as for powerdns
    set_identifier: quorate     # manage the PRIMARY record of a failover pair; default: a simple record
    health_check: 01234567-89ab-cdef-0123-456789abcdef   # the health check of that PRIMARY record
    profile: quorate            # a profile in the shared AWS configuration; default: boto3's credential chain
    endpoint_url: https://route53.amazonaws.com   # an alternative URL for the API
"""
    compares_all_records: ClassVar[bool] = True

    def __init__(self, options: Route53Options) -> None:
        super().__init__(options, options.name_servers)
        self._client = Route53Client(options)
        self._pending_change_id = ""

    async def read(self, keys: tuple[RecordKey, ...]) -> Listing:
        records = {}
        foreign = []
        for name, record_sets in (await self._client.list_record_sets({key.name for key in keys})).items():
            for record_set in record_sets:
                if (other := self._as_foreign(name, record_set, keys)) is not None:
                    foreign.append(other)
                else:
                    records[RecordKey(name, RecordType(record_set["Type"]))] = _parse_record_set(record_set)
        return Listing(records, tuple(foreign))

    def _as_foreign(self, name: str, record_set: dict[str, Any], keys: tuple[RecordKey, ...]) -> ForeignSet | None:
        """Return None if quorate may replace the set: a simple one, or the PRIMARY that has its identifier."""
        kind = record_set["Type"]
        identifier = record_set.get("SetIdentifier")
        excluded = types_excluded_by(kind)
        if "TrafficPolicyInstanceId" in record_set:
            return ForeignSet(name, f"{kind} records of a traffic policy", excluded)
        if (name, kind) not in keys:
            return ForeignSet(name, f"{kind} records", excluded)
        if identifier is None or (identifier, record_set.get("Failover")) == (self._options.set_identifier, "PRIMARY"):
            return None
        is_counterpart = self._options.set_identifier is not None and record_set.get("Failover") == "SECONDARY"
        return ForeignSet(
            name, f"{kind} records with a routing policy (set {identifier})", excluded - {kind} if is_counterpart else excluded
        )

    def target_records(self, leader: Leader) -> dict[RecordType, Records | None]:
        targets = super().target_records(leader)
        cname = targets.get(RecordType.CNAME)
        if cname is not None and (alias := self._options.aliases.get(min(cname.values))) is not None:
            targets = {RecordType.A: cname, RecordType.AAAA: cname if alias.ipv6 else None}
        return {kind: records and _parse_record_set(self._build_record_set(kind, records)) for kind, records in targets.items()}

    async def find_name_servers(self, port: int = 53) -> tuple[NameServer, ...]:
        servers = await super().find_name_servers(port)
        if any(server.host == PRIVATE_ZONE_SERVER for server in servers):
            raise ActionError("those of a private hosted zone cannot be queried")
        return servers

    async def unpublished_change(self) -> str:
        if self._pending_change_id and await self._client.is_pending(self._pending_change_id):
            return f"Route 53 has not published the change on all its servers yet ({self._pending_change_id} is PENDING)"
        self._pending_change_id = ""
        return ""

    def state_at_name_servers(self, written: EndpointState, answers: tuple[Answer, ...], stored: DesiredSets) -> EndpointState:
        """An alias is returned as the addresses of its target. The epoch shows that a server has it, because a batch is atomic."""
        plain = {key: records for key, records in stored.items() if not (records and "AliasTarget" in records.source)}
        state = served_state(written, answers, plain)
        if state.is_current or self._options.health_check is None:
            return state
        return replace(state, sentence=f"{state.sentence}; clients get the SECONDARY while health check {self._options.health_check} fails")

    async def write(self, changes: tuple[Change, ...], current: Listing) -> None:  # noqa: ARG002 - the changes have all it needs
        response = await self._send(changes)
        self._pending_change_id = response["ChangeInfo"]["Id"].rpartition("/")[2]

    async def verify_access(self, candidate: Leader) -> None:
        """Delete records that do not exist. Route 53 rejects the batch as invalid only after it has authorised it."""
        try:
            await self._send(tuple(Change(key, records, None) for key, records in self._unused_records(candidate).items()))
        except ChangeRejected as error:
            if OUTSIDE_THE_ZONE in str(error):
                raise ActionError(f"zone_id is not that of {self._options.zone}; correct one of the two") from None

    async def close(self) -> None:
        await self._client.close()

    async def _send(self, changes: tuple[Change, ...]) -> Any:
        """A deletion repeats the set exactly as it was read."""
        batch = [
            {
                "Action": action,
                "ResourceRecordSet": {
                    "Name": f"{change.key.name}.",
                    **(records.source or self._build_record_set(change.key.type, records)),
                },
            }
            for change in changes
            for action, records in (("DELETE", change.before), ("CREATE", change.after))
            if records is not None
        ]
        return await self._client.call(
            lambda client: client.change_resource_record_sets(HostedZoneId=self._options.zone_id, ChangeBatch={"Changes": batch})
        )

    def _build_record_set(self, kind: RecordType, records: Records) -> dict[str, Any]:
        """Return the set in the form of the API, without its name."""
        options = self._options
        record_set: dict[str, Any] = {"Type": kind.value}
        if kind in ADDRESS_TYPES and (alias := options.aliases.get(host := min(records.values))) is not None:
            target = {"HostedZoneId": alias.zone_id, "DNSName": f"{host}.", "EvaluateTargetHealth": alias.evaluate_target_health}
            record_set["AliasTarget"] = target
        else:
            record_set |= {"TTL": records.ttl, "ResourceRecords": [{"Value": value} for value in zone_file_values(kind, records)]}
        if kind in TARGET_TYPES and options.set_identifier is not None:
            record_set |= {"SetIdentifier": options.set_identifier, "Failover": "PRIMARY"}
            record_set |= {"HealthCheckId": options.health_check} if options.health_check else {}
        return record_set


def _parse_record_set(record_set: dict[str, Any]) -> Records:
    settings = [record_set.get("Failover"), record_set.get("HealthCheckId") and f"health check {record_set['HealthCheckId']}"]
    if (alias := record_set.get("AliasTarget")) is not None:
        values = frozenset({normalise_name(alias["DNSName"])})
        settings += [f"alias in zone {alias['HostedZoneId']}", alias["EvaluateTargetHealth"] and "evaluates target health"]
    else:
        values = frozenset(normalise_value(RecordType(record_set["Type"]), record["Value"]) for record in record_set["ResourceRecords"])
    source = {field: value for field, value in record_set.items() if value != []}  # an alias may be listed with an empty list of records
    return Records(values, record_set.get("TTL"), ", ".join(filter(None, settings)), source)
