"""Send DNS messages to an authoritative name server. It needs dnspython."""

from __future__ import annotations

import asyncio

import dns.asyncbackend
import dns.asyncquery
import dns.exception
import dns.flags
import dns.message
import dns.name
import dns.rcode
import dns.rdata
import dns.rdataclass
import dns.rdatatype
import dns.tsig

from actions.base import ActionError
from actions.dns.records import Delegated, RecordKey, Records, RecordSets, normalise_value
from agent.toolkit.resolver import addresses_of
from agent.toolkit.text import reason_of
from agent.toolkit.waiting import gather_or_cancel

QUERY_TIMEOUT_S = 3.0
MAX_CONNECTIONS = 8
"""To one server at a time. PowerDNS accepts 20 by default."""

# dnspython would import these at their first use, on the event loop.
dns.asyncbackend.get_backend("asyncio")
for _type in ("A", "AAAA", "CNAME", "NS", "SOA", "TXT"):
    dns.rdata.get_rdata_class(dns.rdataclass.IN, dns.rdatatype.from_text(_type))  # type: ignore[no-untyped-call]


class KeyRejected(ActionError):
    """The server does not accept the signature of a message."""


async def read_records(server: tuple[str, int], zone: str, keys: tuple[RecordKey, ...], key: dns.tsig.Key | None = None) -> RecordSets:
    """Return what the server answers for these record sets. Raises ActionError unless it answers with authority.

    The queries are signed with `key`, by which BIND may choose a view. A server that rejects it is asked again without it.
    """
    connections = asyncio.Semaphore(MAX_CONNECTIONS)

    async def read(record_key: RecordKey, key: dns.tsig.Key | None) -> Records | None:
        async with connections:
            return await _read_record_set(server, zone, record_key, key)

    try:
        first = await read(keys[0], key)
    except KeyRejected:
        key = None
        first = await read(keys[0], key)
    record_sets = [first, *await gather_or_cancel(read(record_key, key) for record_key in keys[1:])]
    return {record_key: records for record_key, records in zip(keys, record_sets, strict=True) if records is not None}


async def _read_record_set(server: tuple[str, int], zone: str, record_key: RecordKey, key: dns.tsig.Key | None) -> Records | None:
    query = dns.message.make_query(record_key.name, record_key.type.value, flags=0)
    if key is not None:
        query.use_tsig(key)
    answer = await exchange(server, query, QUERY_TIMEOUT_S)
    if key is not None and answer.rcode() in (dns.rcode.NOTAUTH, dns.rcode.FORMERR, dns.rcode.NOTIMP):
        raise KeyRejected
    if answer.rcode() not in (dns.rcode.NOERROR, dns.rcode.NXDOMAIN) or not answer.flags & dns.flags.AA:
        if subdomain := _delegated_subdomain(answer, zone):
            raise Delegated(f"{record_key.name} is delegated to other name servers; update it there, with zone: {subdomain}")
        raise ActionError(f"{server[0]} gave no authoritative answer for {zone} ({dns.rcode.to_text(answer.rcode())})")
    (question,) = query.question
    records = answer.get_rrset(answer.answer, question.name, dns.rdataclass.IN, question.rdtype)
    if records is None:
        return None
    return Records(frozenset(normalise_value(record_key.type, record.to_text()) for record in records), records.ttl)


def _delegated_subdomain(answer: dns.message.Message, zone: str) -> str:
    """Return the subdomain of `zone` that the answer is a referral to, or an empty string."""
    owners = (records.name.to_text(omit_final_dot=True).lower() for records in answer.authority if records.rdtype == dns.rdatatype.NS)
    return next((owner for owner in owners if owner.endswith(f".{zone}")), "")


async def exchange(server: tuple[str, int], message: dns.message.Message, timeout_s: float) -> dns.message.Message:
    """Send a message over TCP, so that the response is neither truncated nor forged by an off-path attacker."""
    host, port = server
    try:
        address, *_ = await addresses_of(host)
        async with asyncio.timeout(timeout_s):  # dnspython's own timeout follows the wall clock
            return await dns.asyncquery.tcp(message, address, port=port)
    except TimeoutError, dns.exception.Timeout:
        raise ActionError(f"{host} did not respond within {timeout_s:g} s") from None
    except dns.tsig.PeerBadTime:
        raise KeyRejected(f"{host} rejected the signature: its clock differs from this node's by more than 5 minutes") from None
    except dns.tsig.PeerError, dns.tsig.BadSignature, dns.message.UnknownTSIGKey:
        raise KeyRejected(f"{host} rejected the key in tsig_file") from None
    except EOFError:
        raise ActionError(f"{host} closed the connection without a response") from None
    except OSError as error:
        raise ActionError(f"cannot query {host}: {reason_of(error)}") from None
    except dns.exception.DNSException as error:
        if message.had_tsig and isinstance(error, dns.exception.FormError):
            raise KeyRejected(f"{host} sent an unsigned or invalid response to a signed message") from None
        raise ActionError(f"{host} sent an invalid DNS response ({type(error).__name__})") from None
