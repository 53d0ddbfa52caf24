"""Update records on a PowerDNS Authoritative Server through its HTTP API. A request is atomic, but has no compare-and-set.

The record that holds the epoch is read immediately before a change, to detect a concurrent leader. If the older leader still
writes in between, the newer one detects that at its next poll and corrects it.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Annotated, Any, ClassVar, Literal

from pydantic import BaseModel, Field

from actions.base import ActionError
from actions.dns.http_api import HttpApi
from actions.dns.options import NameServerOptions, ZonedOptions
from actions.dns.records import (
    Change,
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
from actions.dns.zone import DnsEndpoint
from actions.endpoint import Leader
from actions.proxies.options import BaseUrl
from actions.secret_file import read_credential
from agent.toolkit.option_types import AbsolutePath
from agent.toolkit.security.tls_options import TlsOptions

NOT_FOUND = 404
DNSSEC_TYPES = frozenset({"RRSIG", "NSEC"})
"""These may share a name with a CNAME record."""
PRIMARY_ZONE_KINDS = frozenset({"Master", "Primary"})
"""The kinds of zone that secondaries transfer."""
MANUAL_SERIAL_MODES = frozenset({None, "", "OFF"})
"""The values of SOA-EDIT-API with which the server does not increment the serial."""


class PowerDnsOptions(NameServerOptions, ZonedOptions, TlsOptions):
    """Options for the HTTP API of a PowerDNS Authoritative Server."""

    provider: Literal["powerdns"]
    url: BaseUrl
    """The URL of its web server, such as http://192.0.2.53:8081."""
    server_id: Annotated[str, Field(pattern=r"^[A-Za-z0-9._-]+$")] = "localhost"
    """The server ID in the API."""
    api_key_file: AbsolutePath | None = None
    """A file that contains the API key. Defaults to the variable PDNS_API_KEY."""

    @property
    def location(self) -> str:
        return self.url if self.server_id == "localhost" else f"{self.url} {self.server_id}"


class PowerDns(DnsEndpoint[PowerDnsOptions]):
    """Updates the records of one PowerDNS zone."""

    kind: ClassVar[str] = "powerdns"
    options_model: ClassVar[type[BaseModel]] = PowerDnsOptions
    description: ClassVar[str] = "a DNS record in PowerDNS, through its HTTP API"
    example: ClassVar[str] = """\
- dns:
    provider: powerdns          # the HTTP API of PowerDNS
    name: db                    # this key, and those below without a comment, work as for rfc2136
    zone: example.test
    ttl: 5
    addresses: {}
    name_servers: [192.0.2.53, 192.0.2.54]   # where the name is verified (needs the extra dns); default: the zone's NS records
    url: http://192.0.2.53:8081
    ca: /etc/quorate/tls/ca.pem # and the other TLS keys, as for the http check
    server_id: localhost
    api_key_file: /etc/quorate/powerdns.key   # default: the variable PDNS_API_KEY
"""
    watches_for_late_updates: ClassVar[bool] = True

    def __init__(self, options: PowerDnsOptions) -> None:
        super().__init__(options, options.name_servers)
        self._api = HttpApi("PowerDNS", f"{options.url}/api/v1/servers/{options.server_id}", self._headers, options.client_tls)

    def _headers(self) -> Mapping[str, str]:
        key = read_credential("api_key_file", self._options.api_key_file, "PDNS_API_KEY")
        return {} if key is None else {"X-API-Key": key}

    async def read(self, keys: tuple[RecordKey, ...]) -> Listing:
        record_sets: dict[RecordKey, Records] = {}
        foreign = []
        for name in dict.fromkeys(key.name for key in keys):
            response = await self._api.request("GET", f"/zones/{self._options.zone}.", query={"rrset_name": f"{name}."})
            if response.status == NOT_FOUND:
                raise ActionError(f"PowerDNS has no zone {self._options.zone}")
            if not isinstance(response.body, dict) or "rrsets" not in response.body:
                raise ActionError(f"PowerDNS returned HTTP {response.status} without the zone's records")
            for rrset in response.body["rrsets"]:
                values = [record["content"] for record in rrset["records"] if not record["disabled"]]
                if not values or normalise_name(rrset["name"]) != name or rrset["type"] in DNSSEC_TYPES:
                    continue
                if (name, rrset["type"]) in keys:
                    key = RecordKey(name, RecordType(rrset["type"]))
                    record_sets[key] = Records(frozenset(normalise_value(key.type, value) for value in values), rrset["ttl"])
                else:
                    foreign.append(ForeignSet(name, f"{rrset['type']} records", types_excluded_by(rrset["type"])))
        return Listing(record_sets, tuple(foreign))

    async def write(self, changes: tuple[Change, ...], current: Listing) -> None:  # noqa: ARG002 - the changes have all it needs
        path = f"/zones/{self._options.zone}."
        zone = await self._api.request_json("GET", path, query={"rrset_name": f"{self._options.zone}."})
        await self._api.request_json("PATCH", path, {"rrsets": [*(_rrset(change) for change in changes), *_next_serial(zone)]})
        if zone.get("kind") in PRIMARY_ZONE_KINDS:
            # Otherwise the server checks for new serials only once a minute. Notifications may be disabled, so the status is ignored.
            await self._api.request("PUT", f"{path}/notify")

    async def verify_access(self, candidate: Leader) -> None:  # noqa: ARG002 - the key applies to all names
        """Read from the zone. A key that may read may also write, and even an empty change could raise the zone's serial."""
        await self.read((self._epoch_key,))

    async def close(self) -> None:
        await self._api.close()


def _next_serial(zone: Mapping[str, Any]) -> Iterator[dict[str, object]]:
    """Yield the SOA record with the next serial, unless the server increments it itself. Secondaries transfer only a newer zone."""
    if zone.get("soa_edit_api") not in MANUAL_SERIAL_MODES:
        return
    for rrset in zone["rrsets"]:
        if rrset["type"] == "SOA":
            server, mailbox, serial, *rest = rrset["records"][0]["content"].split()
            content = " ".join((server, mailbox, str((int(serial) + 1) % 2**32), *rest))
            records = [{"content": content, "disabled": False}]
            yield {"name": rrset["name"], "type": "SOA", "changetype": "REPLACE", "ttl": rrset["ttl"], "records": records}


def _rrset(change: Change) -> dict[str, object]:
    rrset: dict[str, object] = {"name": f"{change.key.name}.", "type": change.key.type.value}
    if change.after is None:
        return {**rrset, "changetype": "DELETE"}
    records = [{"content": content, "disabled": False} for content in zone_file_values(change.key.type, change.after)]
    return {**rrset, "changetype": "REPLACE", "ttl": change.after.ttl, "records": records}
