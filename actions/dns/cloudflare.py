"""Update DNS records at Cloudflare through its HTTP API. A batch is one database transaction, but has no compare-and-set.

As with PowerDNS, the record that holds the epoch is read immediately before a change. A proxied record has no TTL of its own; the API
reports 1.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, ClassVar, Literal

from pydantic import BaseModel, Field

from actions.base import ActionError
from actions.dns.http_api import HttpApi, error_detail
from actions.dns.options import ZonedOptions
from actions.dns.zone import Change, DnsEndpoint, RecordKey, Records, RecordSets, RecordType, group_records, normalise_value
from actions.endpoint import AccessUnknown, Leader
from actions.proxies.options import BaseUrl
from actions.secret_file import read_credential
from agent.toolkit.http_response import SUCCESS_STATUSES
from agent.toolkit.option_types import AbsolutePath
from agent.toolkit.tls_options import TlsOptions

AUTOMATIC_TTL = 1
UNUSED_RECORD_ID = "0" * 32
MALFORMED_TOKEN = 6003
NO_SUCH_ZONE = 7003
NO_SUCH_RECORD = 81044
"""These three are error codes of the API."""


class CloudflareOptions(ZonedOptions, TlsOptions):
    """Options for Cloudflare DNS."""

    provider: Literal["cloudflare"]
    zone_id: Annotated[str, Field(pattern=r"^[0-9a-f]{32}$")]
    """The zone ID, as shown on the zone's overview page."""
    ttl: Annotated[int, Field(ge=60, le=86400)] = 60
    """The TTL of the records in seconds. Cloudflare's minimum is 60."""
    proxied: bool = False
    """Route clients (HTTP only) through Cloudflare's proxy. A change then takes effect within seconds, regardless of DNS caches."""
    token_file: AbsolutePath | None = None
    """A file that contains an API token with the DNS Write permission. Defaults to the variable CLOUDFLARE_API_TOKEN."""
    url: BaseUrl = "https://api.cloudflare.com/client/v4"
    """The URL of the API."""


class Cloudflare(DnsEndpoint[CloudflareOptions]):
    """Updates the records of one Cloudflare zone."""

    kind: ClassVar[str] = "cloudflare"
    options_model: ClassVar[type[BaseModel]] = CloudflareOptions
    description: ClassVar[str] = "a DNS record at Cloudflare"
    example: ClassVar[str] = """\
- dns:
    provider: cloudflare        # Cloudflare
    name: db                    # this key, and those below without a comment, work as for rfc2136
    zone: example.test
    ttl: 60                     # at least 60
    addresses: {}
    zone_id: 0123456789abcdef0123456789abcdef
    proxied: false              # true (HTTP only): clients connect through Cloudflare's proxy
    token_file: /etc/quorate/cloudflare.token   # default: the variable CLOUDFLARE_API_TOKEN
    url: https://api.cloudflare.com/client/v4
    ca: /etc/quorate/tls/ca.pem # and the other TLS keys, as for the http check
"""

    def __init__(self, options: CloudflareOptions) -> None:
        super().__init__(options)
        self._records_path = f"/zones/{options.zone_id}/dns_records"
        self._api = HttpApi("Cloudflare", options.url, self._headers, options.client_tls)

    def _headers(self) -> Mapping[str, str]:
        token = read_credential("token_file", self._options.token_file, "CLOUDFLARE_API_TOKEN")
        if token is None:
            raise ActionError("Cloudflare requires an API token; set token_file or the variable CLOUDFLARE_API_TOKEN")
        return {"Authorization": f"Bearer {token}"}

    async def read(self, keys: tuple[RecordKey, ...]) -> RecordSets:
        rows = []
        for name in dict.fromkeys(key.name for key in keys):
            response = await self._api.request_json("GET", self._records_path, query={"name": name, "per_page": "100"})
            if not isinstance(response, dict) or not isinstance(response.get("result"), list):
                raise ActionError("Cloudflare sent an invalid response")
            for record in response["result"]:
                if record["type"] in set(RecordType):
                    key = RecordKey(record["name"].lower(), RecordType(record["type"]))
                    ttl = self._effective_ttl(key, record)
                    rows.append((key, normalise_value(key.type, record["content"]), ttl, str(record["id"])))
        return {key: records for key, records in group_records(rows).items() if key in keys}

    def _effective_ttl(self, key: RecordKey, record: Mapping[str, object]) -> int:
        """Return the TTL to compare with the configured one.

        A proxied record has no TTL of its own, so it counts as having the configured one. A record with the wrong `proxied` flag gets 0, so
        that it is replaced.
        """
        if key.type is RecordType.TXT:
            return int(str(record["ttl"]))
        if bool(record.get("proxied")) is not self._options.proxied:
            return 0
        return self._options.ttl if self._options.proxied else int(str(record["ttl"]))

    async def write(self, changes: tuple[Change, ...]) -> None:
        """Delete the old DNS records and create the new ones in one batch request.

        A batch also works when the number of old records differs from the number of new ones.
        """
        deletes = [{"id": record_id} for change in changes if change.before is not None for record_id in change.before.provider_ids]
        posts = [self._record_body(change.key, value, change.after) for change in changes if change.after for value in change.after.values]
        await self._api.request_json("POST", f"{self._records_path}/batch", {"deletes": deletes, "posts": posts})

    async def verify_access(self, candidate: Leader) -> None:  # noqa: ARG002 - the token applies to all names
        """Delete a record that does not exist, which only a token that may write gets to know."""
        response = await self._api.request("POST", f"{self._records_path}/batch", {"deletes": [{"id": UNUSED_RECORD_ID}]})
        errors = response.body.get("errors") if isinstance(response.body, dict) else None
        codes = {error.get("code") for error in errors or () if isinstance(error, dict)}
        if response.status in SUCCESS_STATUSES or NO_SUCH_RECORD in codes:
            return
        sentence = f"Cloudflare returned HTTP {response.status}{error_detail(response.body)}"
        raise ActionError(sentence) if codes & {MALFORMED_TOKEN, NO_SUCH_ZONE} else AccessUnknown(sentence)

    def _record_body(self, key: RecordKey, value: str, records: Records) -> dict[str, object]:
        if key.type is RecordType.TXT:
            return {"type": "TXT", "name": key.name, "content": f'"{value}"', "ttl": records.ttl}
        ttl = AUTOMATIC_TTL if self._options.proxied else records.ttl
        return {"type": key.type.value, "name": key.name, "content": value, "ttl": ttl, "proxied": self._options.proxied}

    async def close(self) -> None:
        await self._api.close()
