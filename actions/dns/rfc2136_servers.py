"""Query the servers of a zone and send them dynamic updates. Only this module needs dnspython."""

from __future__ import annotations

import asyncio
import re

import dns.asyncquery
import dns.exception
import dns.flags
import dns.message
import dns.name
import dns.rcode
import dns.rdatatype
import dns.tsig
import dns.tsigkeyring
import dns.update

from actions.base import ActionError
from actions.dns.options import parse_server
from actions.dns.rfc2136_options import Rfc2136Options
from actions.dns.zone import (
    Change,
    ConcurrentUpdate,
    RecordKey,
    Records,
    RecordSets,
    RecordType,
    ServerRecords,
    normalise_value,
    zone_file_values,
)
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.masking import remember
from agent.toolkit.resolver import addresses_of
from agent.toolkit.secrets import read_small_file
from agent.toolkit.text import reason_of
from agent.toolkit.threads import in_thread

QUERY_TIMEOUT_S = 3.0
UPDATE_TIMEOUT_S = 5.0
KEY_LIMIT_BYTES = 64 << 10
KEY_PATTERN = re.compile(r'key\s+"?([^\s"{]+)"?\s*\{(.*?)\}', re.DOTALL)
FULL_ALGORITHM_NAMES = {"hmac-md5": "hmac-md5.sig-alg.reg.int"}
"""The names that servers use for algorithms that have a shorter name in the key file."""
PREREQUISITE_FAILED = frozenset({dns.rcode.NXRRSET, dns.rcode.YXRRSET, dns.rcode.NXDOMAIN, dns.rcode.YXDOMAIN})
CNAME_CONFLICTING_TYPES = ("TXT", "MX", "SRV", "CAA", "HTTPS", "SSHFP")
"""If a name has one of these, a server ignores a new CNAME record, but still deletes the addresses. So their absence is a prerequisite."""
RCODE_MESSAGES = {
    dns.rcode.REFUSED: "refused the update: the key may not change these names (BIND: update-policy)",
    dns.rcode.NOTAUTH: "is not authoritative for this zone, or rejected the key",
    dns.rcode.NOTIMP: "does not support dynamic updates",
}


class ZoneServers:
    """The client for the servers of one zone."""

    def __init__(self, options: Rfc2136Options) -> None:
        self._options = options
        self._zone = dns.name.from_text(options.zone)
        self._primary = parse_server(options.server)

    async def read(self, keys: tuple[RecordKey, ...]) -> RecordSets:
        """Read the records from the primary."""
        return await self._read_from(self._primary, keys)

    async def read_everywhere(self, keys: tuple[RecordKey, ...]) -> tuple[ServerRecords, ...]:
        """Read the records from every server, the primary first.

        The primary must respond. An error of another server is returned in its `problem`.
        """
        primary_records = ServerRecords(self._options.server, await self.read(keys))
        secondaries = self._options.secondaries
        queries = [self._read_secondary(*parse_server(server), keys) for server in secondaries or ()]
        if secondaries is None:
            queries = [self._read_name_server(name, keys) for name in await self._name_servers()]
        answers = await asyncio.gather(*queries)
        return (primary_records, *(answer for answer in answers if answer is not None))

    async def _read_secondary(self, host: str, port: int, keys: tuple[RecordKey, ...]) -> ServerRecords | None:
        try:
            return ServerRecords(host, await self._read_from((host, port), keys))
        except ActionError as error:
            return ServerRecords(host, {}, str(error))

    async def _read_name_server(self, name: str, keys: tuple[RecordKey, ...]) -> ServerRecords | None:
        """Read from a server named in the NS records, at the primary's port. Return None if it is the primary itself."""
        host, port = self._primary
        try:
            address = await self._resolve_name_server(name)
            return None if address == await _resolve_host(host) else await self._read_secondary(address, port, keys)
        except ActionError as error:
            return ServerRecords(name, {}, str(error))

    async def _name_servers(self) -> list[str]:
        answer = await self._query(self._primary, self._zone, dns.rdatatype.NS)
        return [str(record.target).rstrip(".") for records in answer.answer if records.rdtype == dns.rdatatype.NS for record in records]

    async def _resolve_name_server(self, name: str) -> str:
        """Resolve a name server's address through the primary if the name is in the zone, and otherwise through the system resolver."""
        if dns.name.from_text(name).is_subdomain(self._zone):
            for kind in (RecordType.A, RecordType.AAAA):
                for records in (await self.read((RecordKey(name, kind),))).values():
                    return min(records.values)
        return await _resolve_host(name)

    async def _read_from(self, server: tuple[str, int], keys: tuple[RecordKey, ...]) -> RecordSets:
        record_sets = await asyncio.gather(*(self._read_record_set(server, key) for key in keys))
        return {key: records for key, records in zip(keys, record_sets, strict=True) if records is not None}

    async def _read_record_set(self, server: tuple[str, int], key: RecordKey) -> Records | None:
        name = dns.name.from_text(key.name)
        kind = dns.rdatatype.from_text(key.type)
        answer = await self._query(server, name, kind)
        if answer.rcode() not in (dns.rcode.NOERROR, dns.rcode.NXDOMAIN) or not answer.flags & dns.flags.AA:
            raise ActionError(f"{server[0]} gave no authoritative answer for {self._options.zone} ({dns.rcode.to_text(answer.rcode())})")
        records = answer.get_rrset(answer.answer, name, dns.rdataclass.IN, kind)
        if records is None:
            return None
        return Records(frozenset(normalise_value(key.type, record.to_text()) for record in records), records.ttl)

    async def _query(self, server: tuple[str, int], name: dns.name.Name, kind: dns.rdatatype.RdataType) -> dns.message.Message:
        return await _exchange(server, dns.message.make_query(name, kind, flags=0), QUERY_TIMEOUT_S)

    # ------------------------------------------------------------------ updating

    async def write(self, changes: tuple[Change, ...]) -> None:
        """Apply all changes atomically on the primary. Raises ConcurrentUpdate if the epoch's record has changed since it was read."""
        update = dns.update.UpdateMessage(self._zone, keyring=self._keyring())
        for change in changes:
            _add_change(update, change)
        answer = await _exchange(self._primary, update, UPDATE_TIMEOUT_S)
        if answer.rcode() in PREREQUISITE_FAILED:
            for name in (change.key.name for change in changes if _adds_alias(change)):
                await self._refuse_other_records(name)
            raise ConcurrentUpdate
        self._require_success(answer)

    async def delete(self, record_sets: RecordSets) -> None:
        """Delete exactly these records on the primary. It is not an error if they do not exist."""
        update = dns.update.UpdateMessage(self._zone, keyring=await in_thread(self._keyring, "file"))
        for key, records in record_sets.items():
            update.delete(dns.name.from_text(key.name), key.type.value, *zone_file_values(key.type, records))
        self._require_success(await _exchange(self._primary, update, UPDATE_TIMEOUT_S))

    def _require_success(self, answer: dns.message.Message) -> None:
        if answer.rcode() != dns.rcode.NOERROR:
            reason = RCODE_MESSAGES.get(answer.rcode(), f"rejected the update: {dns.rcode.to_text(answer.rcode())}")
            raise ActionError(f"{self._options.server} {reason}")

    async def _refuse_other_records(self, name: str) -> None:
        for kind in map(dns.rdatatype.from_text, CNAME_CONFLICTING_TYPES):
            owner = dns.name.from_text(name)
            answer = await self._query(self._primary, owner, kind)
            if answer.get_rrset(answer.answer, owner, dns.rdataclass.IN, kind) is not None:
                raise ActionError(f"{name} cannot be a CNAME because it has {kind.name} records; delete them, or use IP addresses")

    def _keyring(self) -> dict[dns.name.Name, dns.tsig.Key] | None:
        path = self._options.tsig_file
        if path is None:
            return None
        try:
            text = read_small_file(path, KEY_LIMIT_BYTES, "expected a file with one key")
        except ConfigurationError as error:
            raise ActionError(f"tsig_file: {error}") from None
        match = KEY_PATTERN.search(text)
        fields = dict(re.findall(r'(algorithm|secret)\s+"?([^\s";]+)"?\s*;', match[2])) if match else {}
        if match is None or "secret" not in fields:
            raise ActionError(f'tsig_file {path} contains no key; expected key "NAME" {{ algorithm hmac-sha256; secret "..."; }};')
        remember(path, (fields["secret"],))
        algorithm = fields.get("algorithm", "hmac-sha256").lower()
        try:
            keys: dict[dns.name.Name, dns.tsig.Key] = dns.tsigkeyring.from_text(
                {match[1]: (FULL_ALGORITHM_NAMES.get(algorithm, algorithm), fields["secret"])}
            )
            for key in keys.values():
                dns.tsig.get_context(key)  # type: ignore[no-untyped-call]  # raises for an unknown algorithm
        except NotImplementedError:
            raise ActionError(
                f"tsig_file {path} uses the unsupported algorithm {algorithm}; use hmac-sha256 or another untruncated HMAC"
            ) from None
        except (ValueError, dns.exception.DNSException):
            raise ActionError(f"the secret in tsig_file {path} is not valid base64") from None
        return keys


def _adds_alias(change: Change) -> bool:
    return change.key.type is RecordType.CNAME and change.after is not None


def _add_change(update: dns.update.UpdateMessage, change: Change) -> None:
    """Add the replacement of one record set to a DNS update message.

    Only for the TXT record that stores the epoch does the update require the old value to be unchanged. The values read for other record
    types may have come from a wildcard, so they cannot be required to exist.
    """
    name = dns.name.from_text(change.key.name)
    kind = change.key.type
    if kind is RecordType.TXT and change.before is not None:
        update.present(name, kind.value, *zone_file_values(kind, change.before))
    elif kind is RecordType.TXT:
        update.absent(name, kind.value)
    for other in CNAME_CONFLICTING_TYPES if _adds_alias(change) else ():
        update.absent(name, other)
    update.delete(name, kind.value)
    if change.after is not None:
        update.add(name, change.after.ttl, kind.value, *zone_file_values(kind, change.after))


async def _resolve_host(host: str) -> str:
    try:
        return (await addresses_of(host))[0]
    except OSError as error:
        raise ActionError(str(error.strerror)) from None


async def _exchange(server: tuple[str, int], message: dns.message.Message, timeout_s: float) -> dns.message.Message:
    """Send a message over TCP, so that the response is neither truncated nor forged by an off-path attacker."""
    host, port = server
    try:
        return await dns.asyncquery.tcp(message, await _resolve_host(host), timeout=timeout_s, port=port)
    except dns.exception.Timeout:
        raise ActionError(f"{host} did not respond within {timeout_s:g} s") from None
    except dns.tsig.PeerBadTime:
        raise ActionError(f"{host} rejected the signature: its clock differs from this node's by more than 5 minutes") from None
    except (dns.tsig.PeerError, dns.tsig.BadSignature, dns.message.UnknownTSIGKey):
        raise ActionError(f"{host} rejected the key in tsig_file") from None
    except EOFError:
        raise ActionError(f"{host} closed the connection without a response") from None
    except OSError as error:
        raise ActionError(f"cannot query {host}: {reason_of(error)}") from None
    except dns.exception.DNSException as error:
        raise ActionError(f"{host} sent an invalid DNS response ({type(error).__name__})") from None
