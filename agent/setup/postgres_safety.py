"""The safety properties of Postgres that several sources describe: synchronous replication, manual failover and TLS. Pure."""

from __future__ import annotations

from collections.abc import Mapping

from agent.setup.reading import Keys, Reading
from agent.toolkit.errors import ConfigurationError

POSTGRES_PORT = 5432
PAUSE = "quorate fails over automatically; to prevent that, run `quorate pause GROUP` after the first start"
SSL_MODES = ("disable", "allow", "prefer", "require", "verify-ca", "verify-full")
TLS_FILES = {"sslrootcert": "ca", "sslcert": "cert", "sslkey": "key"}
OTHER_PROTECTION = (
    *("sslcrl", "sslcrldir", "sslpassword", "sslnegotiation", "sslcertmode", "ssl_min_protocol_version"),
    *("channel_binding", "gssencmode", "require_auth"),
)
"""libpq parameters that postgres.tls cannot express."""
TLS_PARAMETERS = ("sslmode", *TLS_FILES, *OTHER_PROTECTION)


def put_synchronous(reading: Reading, group: str, what: str) -> None:
    """Carry over synchronous replication that was configured in Postgres itself."""
    reading.put(("groups", group, "durability"), "sync")
    reading.warn(
        what,
        "imported as `durability: sync`. quorate overwrites synchronous_standby_names, so commits wait only for members of the group, "
        "and the primary continues alone when no standby responds. To prevent that, set `sync_timeout: never`",
    )


def put_tls(reading: Reading, group: str, connections: Mapping[str, Mapping[str, str]]) -> None:
    """Set postgres.tls from the strictest of the connections, given as libpq parameters by setting. Raises ConfigurationError."""
    found: dict[str, Keys] = {}
    for place, parameters in connections.items():
        mode = parameters.get("sslmode", "prefer").lower()
        if mode not in SSL_MODES:
            raise ConfigurationError((f"{place}: expected an sslmode of {', '.join(SSL_MODES)}",))
        found[place] = {"mode": mode, **{ours: parameters[theirs] for theirs, ours in TLS_FILES.items() if theirs in parameters}}
        if lost := [name for name in OTHER_PROTECTION if parameters.get(name, "prefer") not in ("prefer", "allow", "disable")]:
            reading.warn(f"{', '.join(lost)} of {place}", "not imported; postgres.tls has only a mode, a CA, a certificate and a key")
    if all(tls == {"mode": "prefer"} for tls in found.values()):
        return
    strictest = max(found, key=lambda place: (SSL_MODES.index(str(found[place]["mode"])), len(found[place])))
    reading.put(("groups", group, "postgres", "tls"), found[strictest])
    if "cert" in found[strictest] or any(tls != found[strictest] for tls in found.values()):
        reading.warn(strictest, "its TLS settings became postgres.tls, which applies to the monitor, replication and rewind roles alike")
