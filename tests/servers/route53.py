"""Route 53 over HTTP: moto, patched to apply batches as Amazon documents. `python -m tests.servers.route53 PORT` runs the server.

Unpatched, moto deletes records whose values differ, applies partial batches, and cannot recreate a record that existed before. Here a batch
is applied in order and atomically, DELETE must match the current values and TTL exactly, and CREATE fails if the record exists.
"""

from __future__ import annotations

import socket
import sys
from typing import Any

from agent.demo.throwaway_postgres import free_port
from tests.polling import eventually
from tests.servers.one_process import OneProcess


class Route53Server(OneProcess):
    """The server in a process of its own."""

    def __init__(self) -> None:
        super().__init__("route53")
        self.port = free_port()
        self.url = f"http://127.0.0.1:{self.port}"

    def start(self) -> None:
        self.run(sys.executable, "-m", "tests.servers.route53", str(self.port))
        eventually(self._is_ready, 30, f"moto answers; see {self.log_file}")

    def _is_ready(self) -> bool:
        try:
            with socket.create_connection(("127.0.0.1", self.port), timeout=1):
                return True
        except OSError:
            return False


def change_as_documented(backend: Any, zone_id: str, changes: list[dict[str, Any]]) -> None:
    """Apply a change batch with the validation that Route 53 documents. This replaces moto's implementation."""
    from moto.route53.exceptions import Route53ClientError  # noqa: PLC0415 - only in the server's process
    from moto.route53.models import RecordSet  # noqa: PLC0415

    zone = backend.get_hosted_zone(zone_id)
    record_sets = {(record_set.name, record_set.type, record_set.set_identifier): record_set for record_set in zone.rrsets}
    for change in changes:
        requested = dict(change["ResourceRecordSet"])
        requested["Name"] = f"{requested['Name'].rstrip('.')}."
        requested["ResourceRecords"] = [record["Value"] for record in requested["ResourceRecords"]]
        key = (requested["Name"], requested["Type"], requested.get("SetIdentifier"))
        description = f"resource record set [name='{key[0]}', type='{key[1]}']"
        existing = record_sets.get(key)
        if change["Action"] == "CREATE" and existing is not None:
            raise Route53ClientError("InvalidChangeBatch", f"[Tried to create {description} but it already exists]")
        other_types = [kind for name, kind, _ in record_sets if name == key[0] and kind != key[1]]
        if change["Action"] == "CREATE" and other_types and "CNAME" in (*other_types, key[1]):
            raise Route53ClientError("InvalidChangeBatch", f"[{description} is not permitted as it conflicts with other records]")
        if change["Action"] == "DELETE":
            if existing is None:
                raise Route53ClientError("InvalidChangeBatch", f"[Tried to delete {description} but it was not found]")
            if (existing.ttl, sorted(existing.records)) != (requested["TTL"], sorted(requested["ResourceRecords"])):
                raise Route53ClientError(
                    "InvalidChangeBatch", f"[Tried to delete {description} but the values provided do not match the current values]"
                )
            del record_sets[key]
        else:
            record_sets[key] = RecordSet(requested)
    zone.rrsets = list(record_sets.values())


def main(port: str) -> None:
    """Serve until killed."""
    from moto import server  # noqa: PLC0415 - only in the server's process
    from moto.route53.models import Route53Backend  # noqa: PLC0415

    Route53Backend.change_resource_record_sets = change_as_documented  # type: ignore[method-assign]
    server.main(["-H", "127.0.0.1", "-p", port])


if __name__ == "__main__":
    main(sys.argv[1])
