"""Route 53 over HTTP: moto, which is patched to apply batches as Amazon documents, and a name server for its zone.

Unpatched, moto deletes records whose values differ, applies partial batches, and cannot recreate a record that existed before. Here a batch
is applied in order and atomically, DELETE must match the record set exactly, and CREATE fails if the set exists or conflicts with another.
Listings are sorted with the trailing dot, which puts db-rw before db. The source is botocore's model (data/route53/*/service-2.json).

Unlike Route 53, it verifies no signature, IAM policy, alias target or health check ID, has no rate limit, and publishes a change at once
unless a test delays it. The model does not say which error the deletion of a name outside the zone gets; this uses moto's for a creation.
"""

import secrets
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Any
from unittest import mock

import boto3
import flask
from moto.moto_server.werkzeug_app import create_backend_app
from moto.route53.exceptions import DnsNameInvalidForZone, Route53ClientError
from moto.route53.models import RecordSet, Route53Backend
from werkzeug.serving import WSGIRequestHandler, make_server

from tests.servers.name_servers import ZONE
from tests.servers.substitute_dns import name_server

ALIAS_ADDRESSES = {"A": "203.0.113.50", "AAAA": "2001:db8::50"}
"""The addresses that every alias leads to."""
ENVIRONMENT = {
    "AWS_ACCESS_KEY_ID": "test",
    "AWS_SECRET_ACCESS_KEY": "test",
    "AWS_EC2_METADATA_DISABLED": "true",
    "AWS_CONFIG_FILE": "/dev/null",
    "AWS_SHARED_CREDENTIALS_FILE": "/dev/null",
}


class Route53Server:
    """One hosted zone. Its NS records name the substitute's name server, with a port, which a real zone does not have."""

    def __init__(self) -> None:
        self.url = ""
        self.zone_id = ""
        self.client: Any = None
        self.requests: list[str] = []
        """`list`, `change` or `status` for each request."""
        self.errors: dict[str, list[str]] = {}
        """The error codes with which the next requests of each kind fail. An empty code lets one pass."""
        self.is_pending = False
        """Whether changes are reported as PENDING."""
        self.published: list[RecordSet] | None = None
        """What the name server has, if it lags behind."""
        self.is_primary_healthy = True
        self._zone: Any = None
        self._moto = create_backend_app("route53")
        self._lock = threading.Lock()

    def put(self, name: str, kind: str, *values: str, **more: Any) -> None:
        """Create or replace a record set, as an operator would."""
        content = {"TTL": 5, "ResourceRecords": [{"Value": value} for value in values]} if values else {}
        change = {"Action": "UPSERT", "ResourceRecordSet": {"Name": f"{name}.", "Type": kind, **content, **more}}
        self.client.change_resource_record_sets(HostedZoneId=self.zone_id, ChangeBatch={"Changes": [change]})

    def fill(self, names: list[str]) -> None:
        """Add an address record for each name, without a request."""
        self._zone.rrsets += [RecordSet({"Name": f"{name}.", "Type": "A", "TTL": 5, "ResourceRecords": ["192.0.2.99"]}) for name in names]

    def record_sets(self) -> list[dict[str, Any]]:
        listing = self.client.list_resource_record_sets(HostedZoneId=self.zone_id)["ResourceRecordSets"]
        return [record_set for record_set in listing if record_set["Type"] not in ("NS", "SOA")]

    def stop_publishing(self) -> None:
        self.published = self._zone.rrsets

    def look_up(self, name: str, kind: str) -> list[str]:
        unused = "SECONDARY" if self.is_primary_healthy else "PRIMARY"
        found = [each for each in self.published or self._zone.rrsets if (each.name, each.type) == (f"{name}.", kind)]
        return [value for each in found if each.failover != unused for value in each.records or [ALIAS_ADDRESSES[kind]]]

    def answer(self, environ: dict[str, Any], start_response: Any) -> Any:
        kind = "change" if environ["REQUEST_METHOD"] == "POST" else "status" if "/change/" in environ["PATH_INFO"] else "list"
        with self._lock:
            self.requests.append(kind)
            if self.errors.get(kind) and (code := self.errors[kind].pop(0)):
                response = flask.Response(f"<ErrorResponse><Error><Code>{code}</Code></Error></ErrorResponse>", 400)
            else:
                response = flask.Response.from_app(self._moto, environ, buffered=True)
        if self.is_pending:
            response.set_data(response.get_data().replace(b"INSYNC", b"PENDING"))
        return response(environ, start_response)

    def apply(self, backend: Any, zone_id: str, changes: list[dict[str, Any]]) -> None:
        """Apply a change batch with the validation that Route 53 documents. This replaces moto's implementation."""
        self._zone = backend.get_hosted_zone(zone_id)
        record_sets = {(each.name.rstrip(".") + ".", each.type, each.set_identifier): each for each in self._zone.rrsets}
        for change in changes:
            requested = change["ResourceRecordSet"]
            new = RecordSet({**requested, "ResourceRecords": [record["Value"] for record in requested.get("ResourceRecords") or ()]})
            if not f".{new.name}".endswith(f".{self._zone.name.rstrip('.')}."):
                raise DnsNameInvalidForZone(new.name, self._zone.name)
            key = (new.name, new.type, new.set_identifier)
            old = record_sets.pop(key, None)
            if problem := _problem(change["Action"], old, new, [each for each in record_sets.values() if each.name == new.name]):
                raise Route53ClientError("InvalidChangeBatch", f"[{new.name} {new.type} {problem}]")
            if change["Action"] != "DELETE":
                record_sets[key] = new
        self._zone.rrsets = list(record_sets.values())


def _problem(action: str, old: RecordSet | None, new: RecordSet, others: list[RecordSet]) -> str:
    if action == "DELETE":
        contents = [
            each and (each.ttl, sorted(each.records), each.alias_target, each.failover, each.health_check_id) for each in (old, new)
        ]
        return "" if contents[0] == contents[1] else "does not match the current values"
    if action == "CREATE" and old is not None:
        return "already exists"
    if any(other.type != new.type and "CNAME" in (other.type, new.type) for other in others):
        return "conflicts with other records"
    if any(other.type == new.type and (other.set_identifier is None) != (new.set_identifier is None) for other in others):
        return "has another routing policy"
    return "needs a health check" if new.failover == "PRIMARY" and not new.alias_target and not new.health_check_id else ""


def _sort_key(name: str) -> str:
    return "".join(f"{label}." for label in reversed(name.removesuffix(".").split(".")))


class _SilentHandler(WSGIRequestHandler):
    def log(self, *_: object) -> None:
        """Log nothing."""


@contextmanager
def route53() -> Iterator[Route53Server]:
    """Run the API and the name server in threads, with credentials in the environment."""
    server = Route53Server()
    http = make_server("127.0.0.1", 0, server.answer, threaded=True, request_handler=_SilentHandler)
    server.url = f"http://127.0.0.1:{http.server_port}"
    threading.Thread(target=http.serve_forever, args=(0.02,), daemon=True).start()
    try:
        with (
            mock.patch.dict("os.environ", ENVIRONMENT),
            mock.patch.object(Route53Backend, "change_resource_record_sets", lambda *arguments: server.apply(*arguments)),  # noqa: PLW0108 - it must be bound
            mock.patch("moto.route53.models.reverse_domain_name", _sort_key),
            name_server(server.look_up) as address,
            closing(boto3.client("route53", endpoint_url=server.url, region_name="us-east-1")) as server.client,
        ):
            zone = server.client.create_hosted_zone(Name=ZONE, CallerReference=secrets.token_hex(4))
            server.zone_id = zone["HostedZone"]["Id"].rpartition("/")[2]
            server.put(ZONE, "NS", address)
            yield server
    finally:
        http.shutdown()
        http.server_close()
