"""The safety properties of Postgres that several sources describe: synchronous replication, manual failover and TLS. Pure."""

from __future__ import annotations

from collections.abc import Mapping

from agent.setup.import_result import ImportResult, Keys
from agent.toolkit.errors import ConfigurationError

POSTGRES_PORT = 5432
PAUSE_HINT = "quorate fails over automatically; to prevent that, run `quorate pause GROUP` after the first start"
SSL_MODES = ("disable", "allow", "prefer", "require", "verify-ca", "verify-full")
TLS_FILES = {"sslrootcert": "ca", "sslcert": "cert", "sslkey": "key"}
UNSUPPORTED_SECURITY_PARAMETERS = (
    *("sslcrl", "sslcrldir", "sslpassword", "sslnegotiation", "sslcertmode", "ssl_min_protocol_version"),
    *("channel_binding", "gssencmode", "require_auth"),
)
"""libpq parameters that postgres.tls cannot express."""
TLS_PARAMETERS = ("sslmode", *TLS_FILES, *UNSUPPORTED_SECURITY_PARAMETERS)


def put_synchronous(reading: ImportResult, group: str, setting: str) -> None:
    """Carry over synchronous replication that was configured in Postgres itself."""
    reading.put(("groups", group, "durability"), "sync")
    reading.warn(
        setting,
        "imported as `durability: sync`. quorate overwrites synchronous_standby_names, so commits wait only for members of the group, "
        "and the primary continues alone when no standby responds. To prevent that, set `sync_timeout: never`",
    )


def put_tls(reading: ImportResult, group: str, connections: Mapping[str, Mapping[str, str]]) -> None:
    """Set postgres.tls from the imported connection that has the strictest TLS settings.

    `connections` maps the name of each imported setting to its libpq parameters. Raises ConfigurationError.
    """
    tls_by_location: dict[str, Keys] = {}
    for location, parameters in connections.items():
        mode = parameters.get("sslmode", "prefer").lower()
        if mode not in SSL_MODES:
            raise ConfigurationError((f"{location}: expected an sslmode of {', '.join(SSL_MODES)}",))
        tls_by_location[location] = {
            "mode": mode,
            **{key: parameters[parameter] for parameter, key in TLS_FILES.items() if parameter in parameters},
        }
        if unsupported := [
            name for name in UNSUPPORTED_SECURITY_PARAMETERS if parameters.get(name, "prefer") not in ("prefer", "allow", "disable")
        ]:
            reading.warn(
                f"{', '.join(unsupported)} of {location}", "not imported; postgres.tls has only a mode, a CA, a certificate and a key"
            )
    if all(tls == {"mode": "prefer"} for tls in tls_by_location.values()):
        return
    strictest = max(
        tls_by_location, key=lambda location: (SSL_MODES.index(str(tls_by_location[location]["mode"])), len(tls_by_location[location]))
    )
    reading.put(("groups", group, "postgres", "tls"), tls_by_location[strictest])
    if "cert" in tls_by_location[strictest] or any(tls != tls_by_location[strictest] for tls in tls_by_location.values()):
        reading.warn(strictest, "its TLS settings became postgres.tls, which applies to the monitor, replication and rewind roles alike")
