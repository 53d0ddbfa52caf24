"""Update DNS records at Cloudflare through its HTTP API. A batch is one database transaction, but has no compare-and-set.

As with PowerDNS, the record that holds the epoch is read immediately before a change. Cloudflare publishes each record of a batch
separately, so records are changed in place: a resolver could otherwise cache that the name does not exist. Only a change of type needs a
new record, which inherits the properties of the old one.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from ipaddress import ip_address, ip_network
from itertools import zip_longest
from typing import Annotated, Any, ClassVar, Literal

from pydantic import BaseModel, Field

from actions.base import ActionError
from actions.dns.http_api import HttpApi, error_detail
from actions.dns.name_servers import Answer, NameServer, parse_name_servers, served_state
from actions.dns.options import NameServerOptions, ZonedOptions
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
)
from actions.dns.zone import DnsEndpoint, leader_addresses
from actions.endpoint import AccessUnknown, EndpointState, Leader, RateLimited
from actions.proxies.options import BaseUrl
from actions.secret_file import read_credential
from agent.toolkit.clients.http_response import SUCCESS_STATUSES
from agent.toolkit.option_types import AbsolutePath
from agent.toolkit.security.tls_options import TlsOptions
from agent.toolkit.text import clean
from agent.toolkit.waiting import gather_or_cancel

AUTOMATIC_TTL = 1
"""A proxied record has no TTL of its own."""
PAGE_SIZE = 1000
PROXY_SETTINGS = {True: "proxied", False: "not proxied"}
INHERITED_PROPERTIES = ("proxied", "comment", "tags")
PRIVATE_NETWORKS = tuple(map(ip_network, ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "fc00::/7")))
UNUSED_RECORD_ID = "0" * 32
MALFORMED_TOKEN = 6003
NO_SUCH_ZONE = 7003
NO_SUCH_RECORD = 81044
"""These three are error codes of the API."""


class CloudflareOptions(NameServerOptions, ZonedOptions, TlsOptions):
    """Options for Cloudflare DNS."""

    provider: Literal["cloudflare"]
    zone_id: Annotated[str, Field(pattern=r"^[0-9a-f]{32}$")]
    """The zone ID, as shown on the zone's overview page."""
    ttl: Annotated[int, Field(ge=60, le=86400)] = 60
    """The TTL of the records in seconds. Cloudflare's minimum is 60."""
    proxied: bool | None = None
    """Route clients (HTTP only) through Cloudflare's proxy. Default: an existing name keeps its setting, and a new one is not proxied."""
    token_file: AbsolutePath | None = None
    """A file that contains an API token with the DNS Write permission. Defaults to the variable CLOUDFLARE_API_TOKEN."""
    url: BaseUrl = "https://api.cloudflare.com/client/v4"
    """The URL of the API."""

    @property
    def location(self) -> str:
        return self.zone_id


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
    proxied: false              # true (HTTP only): clients connect through Cloudflare's proxy; default: as the record is
    name_servers: [192.0.2.53]  # as for powerdns; default: those that Cloudflare has assigned to the zone
    token_file: /etc/quorate/cloudflare.token   # default: the variable CLOUDFLARE_API_TOKEN
    url: https://api.cloudflare.com/client/v4
    ca: /etc/quorate/tls/ca.pem # and the other TLS keys, as for the http check
"""

    def __init__(self, options: CloudflareOptions) -> None:
        super().__init__(options, options.name_servers)
        self._records_path = f"/zones/{options.zone_id}/dns_records"
        self._api = HttpApi("Cloudflare", options.url, self._headers, options.client_tls)
        self._is_zone_large = False
        self._allows_private_address = False
        """Remembered, because the rate limit leaves an access test only one request."""

    def _headers(self) -> Mapping[str, str]:
        token = read_credential("token_file", self._options.token_file, "CLOUDFLARE_API_TOKEN")
        if token is None:
            raise ActionError("Cloudflare requires an API token; set token_file or the variable CLOUDFLARE_API_TOKEN")
        return {"Authorization": f"Bearer {token}"}

    async def read(self, keys: tuple[RecordKey, ...]) -> Listing:
        names = list(dict.fromkeys(key.name for key in keys))
        by_key: dict[RecordKey, list[dict[str, Any]]] = {}
        foreign = []
        for record in await self._list(names):
            name = normalise_name(record["name"])
            if (name, record["type"]) in keys:
                by_key.setdefault(RecordKey(name, RecordType(record["type"])), []).append(record)
                if (record.get("meta") or {}).get("read_only"):
                    description = f"a read-only {record['type']} record of another Cloudflare product"
                    foreign.append(ForeignSet(name, description, frozenset(TARGET_TYPES)))
        return Listing({key: self._record_set(key, records) for key, records in by_key.items()}, tuple(foreign))

    async def _list(self, names: list[str]) -> list[dict[str, Any]]:
        """Return the records of these names, and perhaps of others. All of a user's tools share one rate limit, so it tries one request."""
        if not self._is_zone_large:
            if (records := await self._list_page({"name.endswith": _common_suffix(names)})) is not None:
                return records
            self._is_zone_large = True
        pages = await gather_or_cancel(self._list_page({"name.exact": name}) for name in names)
        if None in pages:
            raise ActionError(f"Cloudflare returned more than {PAGE_SIZE} records for one name")
        return [record for name, page in zip(names, pages, strict=True) for record in page or () if normalise_name(record["name"]) == name]

    async def _list_page(self, query: Mapping[str, str]) -> list[dict[str, Any]] | None:
        """Return the matching records, or None if they do not fit on one page."""
        response = await self._api.request_json("GET", self._records_path, query={**query, "per_page": str(PAGE_SIZE)})
        if not isinstance(response, dict) or not isinstance(response.get("result"), list):
            raise ActionError("Cloudflare sent an invalid response")
        return None if (response.get("result_info") or {}).get("total_pages", 1) > 1 else list(response["result"])

    def _record_set(self, key: RecordKey, records: list[dict[str, Any]]) -> Records:
        """A proxied record counts as having the configured TTL, and its flag is compared only if `proxied` is set."""
        values = frozenset(normalise_value(key.type, record["content"]) for record in records)
        is_proxied = _is_proxied(records)
        settings = "" if key.type is RecordType.TXT or self._options.proxied is None else PROXY_SETTINGS[is_proxied]
        return Records(values, self._options.ttl if is_proxied else int(records[0]["ttl"]), settings, records)

    def target_records(self, leader: Leader) -> dict[RecordType, Records | None]:
        settings = "" if self._options.proxied is None else PROXY_SETTINGS[self._options.proxied]
        return {kind: records and replace(records, settings=settings) for kind, records in super().target_records(leader).items()}

    async def find_name_servers(self, port: int = 53) -> tuple[NameServer, ...]:
        try:
            zone = await self._api.request_json("GET", f"/zones/{self._options.zone_id}")
            return parse_name_servers(zone["result"].get("name_servers") or (), port)
        except RateLimited:
            raise
        except ActionError as error:
            raise ActionError(f"the zone's details could not be read ({error}); set `name_servers`") from None
        except AttributeError, KeyError, TypeError, ValueError:
            raise ActionError("Cloudflare sent invalid details of the zone; set `name_servers`") from None

    def state_at_name_servers(self, written: EndpointState, answers: tuple[Answer, ...], stored: DesiredSets) -> EndpointState:
        """The name servers do not reveal the target of a proxied name or a flattened CNAME, so only its epoch is compared."""
        hidden = {key.name: "proxied" for key, records in stored.items() if records and _is_proxied(records.source)}
        for key in (key for key in stored if key.type is RecordType.CNAME and key.name not in hidden):
            if all(key not in answer.records for answer in answers):
                hidden[key.name] = "a flattened CNAME"
        state = served_state(written, answers, {key: records for key, records in stored.items() if key.name not in hidden})
        if not hidden or not state.is_current or state.warning:
            return state
        name = min(hidden)
        return replace(state, warning=f"only the epoch is verified at the name servers, because {name} is {hidden[name]}")

    async def write(self, changes: tuple[Change, ...], current: Listing) -> None:
        if not current.records:
            await self._verify_zone()
        batch: dict[str, list[dict[str, object]]] = {"deletes": [], "patches": [], "posts": []}
        for change in changes:
            siblings = (records for key, records in current.records.items() if key.name == change.key.name)
            model = change.before or next(siblings, None)
            for operation, body in self._operations(change, model.source[0] if model else {}):
                batch[operation].append(body)
        await self._api.request_json("POST", f"{self._records_path}/batch", batch)

    async def _verify_zone(self) -> None:
        """Cloudflare takes a name outside the zone for a relative one, and creates it. A token need not be able to read the zone's name."""
        try:
            name = normalise_name((await self._api.request_json("GET", f"/zones/{self._options.zone_id}"))["result"]["name"])
        except RateLimited:
            raise
        except ActionError, AttributeError, KeyError, TypeError:
            return
        if not all(f".{each}".endswith(f".{name}") for each in self._options.full_names):
            raise ActionError(f"zone_id is that of {clean(name)}; set it to the ID of {self._options.zone}")

    def _operations(self, change: Change, model: Mapping[str, Any]) -> Iterator[tuple[str, dict[str, object]]]:
        """Pair the existing records with the new values, equal ones first. A new record has the properties of `model`."""
        existing = {normalise_value(change.key.type, record["content"]): record for record in change.before.source} if change.before else {}
        values = change.after.values if change.after else frozenset()
        kept = sorted(values & existing.keys())
        for old, new in zip_longest([*kept, *sorted(existing.keys() - values)], [*kept, *sorted(values - existing.keys())]):
            if new is None:
                yield "deletes", {"id": existing[old]["id"]}
            elif old is None:
                inherited = {name: model[name] for name in INHERITED_PROPERTIES if model.get(name)}
                yield "posts", inherited | self._record_body(change.key, new, model)
            else:
                yield "patches", {"id": existing[old]["id"], **self._record_body(change.key, new, existing[old])}

    async def verify_access(self, candidate: Leader) -> None:
        """Delete a record that does not exist, which only a token that may write gets to know."""
        await self._verify_proxy_target(candidate)
        response = await self._api.request("POST", f"{self._records_path}/batch", {"deletes": [{"id": UNUSED_RECORD_ID}]})
        errors = response.body.get("errors") if isinstance(response.body, dict) else None
        codes = {error.get("code") for error in errors or () if isinstance(error, dict)}
        if response.status in SUCCESS_STATUSES or NO_SUCH_RECORD in codes:
            return
        sentence = f"Cloudflare returned HTTP {response.status}{error_detail(response.body)}"
        raise ActionError(sentence) if codes & {MALFORMED_TOKEN, NO_SUCH_ZONE} else AccessUnknown(sentence)

    async def _verify_proxy_target(self, candidate: Leader) -> None:
        """Cloudflare rejects a proxied record with a private address. A zone that already has one is evidently exempt."""
        targets = leader_addresses(self._options, candidate)
        private = sorted(value for kind, values in targets.items() for value in values if _is_private(kind, value))
        if not private or self._options.proxied is False or self._allows_private_address:
            return
        record_sets = (await self.read(self._keys)).records.items()
        proxied = [(key.type, value) for key, records in record_sets if _is_proxied(records.source) for value in records.values]
        if (proxied or self._options.proxied) and not any(_is_private(*each) for each in proxied):
            raise ActionError(f"Cloudflare cannot proxy the private address {private[0]}; list a public one in `addresses`")
        self._allows_private_address = True

    def _record_body(self, key: RecordKey, value: str, model: Mapping[str, Any]) -> dict[str, object]:
        if key.type is RecordType.TXT:
            return {"type": "TXT", "name": key.name, "content": f'"{value}"', "ttl": self._options.ttl}
        is_proxied = bool(model.get("proxied")) if self._options.proxied is None else self._options.proxied
        ttl = AUTOMATIC_TTL if is_proxied else self._options.ttl
        return {"type": key.type.value, "name": key.name, "content": value, "ttl": ttl, "proxied": is_proxied}

    async def close(self) -> None:
        await self._api.close()


def _is_private(kind: RecordType, value: str) -> bool:
    return kind in ADDRESS_TYPES and any(ip_address(value) in network for network in PRIVATE_NETWORKS)


def _is_proxied(records: list[dict[str, Any]]) -> bool:
    """Cloudflare proxies a name if any of its records is proxied."""
    return any(record.get("proxied") for record in records)


def _common_suffix(names: list[str]) -> str:
    suffix = names[0] if names else ""
    while not all(name.endswith(suffix) for name in names):
        suffix = suffix[1:]
    return suffix
