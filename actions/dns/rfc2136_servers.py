"""Query the servers of a zone and send dynamic updates to its primary, signed with the TSIG key. It needs dnspython."""

from __future__ import annotations

import re

import dns.exception
import dns.message
import dns.name
import dns.rcode
import dns.tsig
import dns.tsigkeyring
import dns.update

from actions.base import ActionError
from actions.dns.options import parse_server
from actions.dns.queries import exchange, read_records
from actions.dns.records import Change, RecordKey, RecordSets, RecordType, zone_file_values
from actions.dns.rfc2136_options import Rfc2136Options
from actions.dns.zone import ChangeRejected, NotReplaceable
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.security.masking import remember
from agent.toolkit.security.secrets import read_small_file
from agent.toolkit.threads import in_thread

UPDATE_TIMEOUT_S = 5.0
KEY_LIMIT_BYTES = 64 << 10
KEY_PATTERN = re.compile(r'key\s+"?([^\s"{]+)"?\s*\{(.*?)\}', re.DOTALL)
FULL_ALGORITHM_NAMES = {"hmac-md5": "hmac-md5.sig-alg.reg.int"}
"""The names that servers use for algorithms that have a shorter name in the key file."""
PREREQUISITE_FAILED = frozenset({dns.rcode.NXRRSET, dns.rcode.YXRRSET, dns.rcode.NXDOMAIN, dns.rcode.YXDOMAIN})
CNAME_CONFLICTING_TYPES = ("TXT", "MX", "SRV", "CAA", "HTTPS", "SSHFP")
"""If a name has one of these, a server ignores a new CNAME record, but still deletes the addresses. So their absence is a prerequisite."""
RCODE_MESSAGES = {
    dns.rcode.REFUSED: "refused the update: the key may not change these names with the types {types} (BIND: update-policy)",
    dns.rcode.NOTAUTH: "is not authoritative for this zone, or rejected the key",
    dns.rcode.NOTIMP: "does not support dynamic updates",
}


class ZoneServers:
    """The client for the servers of one zone."""

    def __init__(self, options: Rfc2136Options) -> None:
        self._options = options
        self._zone = dns.name.from_text(options.zone)
        self.primary = parse_server(options.server)

    async def read_from(self, server: tuple[str, int], zone: str, keys: tuple[RecordKey, ...]) -> RecordSets:
        """Read records from the view that the key selects, which is the one that updates change."""
        return await read_records(server, zone, keys, await in_thread(self._key))

    async def write(self, changes: tuple[Change, ...]) -> None:
        """Apply all changes atomically on the primary. Raises ChangeRejected if the epoch's record has changed since it was read."""
        update = await self._new_update()
        applied = [change for change in changes if not await self._deletes_wildcard_cname(change)]
        for change in applied:
            _add_change(update, change)
        answer = await exchange(self.primary, update, UPDATE_TIMEOUT_S)
        if answer.rcode() in PREREQUISITE_FAILED:
            for name in (change.key.name for change in changes if _adds_cname(change)):
                await self._refuse_other_records(name)
            raise ChangeRejected(f"a prerequisite failed ({dns.rcode.to_text(answer.rcode())})")
        self._require_success(answer, [change.key for change in applied])

    async def delete(self, record_sets: RecordSets) -> None:
        """Delete exactly these records on the primary. It is not an error if they do not exist."""
        update = await self._new_update()
        for key, records in record_sets.items():
            update.delete(dns.name.from_text(key.name), key.type.value, *zone_file_values(key.type, records))
        self._require_success(await exchange(self.primary, update, UPDATE_TIMEOUT_S), list(record_sets))

    async def _new_update(self) -> dns.update.UpdateMessage:
        return dns.update.UpdateMessage(self._zone, keyring=await in_thread(self._key))

    def _require_success(self, answer: dns.message.Message, keys: list[RecordKey]) -> None:
        if answer.rcode() != dns.rcode.NOERROR:
            reason = RCODE_MESSAGES.get(answer.rcode(), f"rejected the update: {dns.rcode.to_text(answer.rcode())}")
            raise ActionError(f"{self._options.server} {reason.format(types=', '.join(sorted({key.type for key in keys})))}")

    async def _is_missing(self, name: str, kind: str) -> bool:
        """Return whether the zone certainly lacks this record set. Unlike a query, a prerequisite does not match a wildcard."""
        update = await self._new_update()
        update.present(dns.name.from_text(name), kind)
        return (await exchange(self.primary, update, UPDATE_TIMEOUT_S)).rcode() in PREREQUISITE_FAILED

    async def _deletes_wildcard_cname(self, change: Change) -> bool:
        """There is then nothing to delete, and the key may lack the permission for CNAME records."""
        return change.key.type is RecordType.CNAME and change.after is None and await self._is_missing(*change.key)

    async def _refuse_other_records(self, name: str) -> None:
        for kind in CNAME_CONFLICTING_TYPES:
            if not await self._is_missing(name, kind):
                raise NotReplaceable(f"{name} cannot be a CNAME because it has {kind} records; delete them, or use IP addresses")

    def _key(self) -> dns.tsig.Key | None:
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
            (key,) = dns.tsigkeyring.from_text({match[1]: (FULL_ALGORITHM_NAMES.get(algorithm, algorithm), fields["secret"])}).values()
            assert isinstance(key, dns.tsig.Key)
            dns.tsig.get_context(key)  # type: ignore[no-untyped-call]  # raises for an unknown algorithm
        except NotImplementedError:
            raise ActionError(
                f"tsig_file {path} uses the unsupported algorithm {algorithm}; use hmac-sha256 or another untruncated HMAC"
            ) from None
        except ValueError, dns.exception.DNSException:
            raise ActionError(f"the secret in tsig_file {path} is not valid base64") from None
        return key


def _adds_cname(change: Change) -> bool:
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
    for other in CNAME_CONFLICTING_TYPES if _adds_cname(change) else ():
        update.absent(name, other)
    update.delete(name, kind.value)
    if change.after is not None:
        update.add(name, change.after.ttl, kind.value, *zone_file_values(kind, change.after))
