"""The causes that built-in checks report, and the only way in which they build a result that is not healthy. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum, auto
from typing import NamedTuple

from checks.base import Facts, Result, Status

_WORST_FIRST = (Status.UNHEALTHY, Status.UNKNOWN, Status.DEGRADED, Status.HEALTHY)


class Cause(StrEnum):
    """Why a check is not healthy. The values are stable, and alerts print them with spaces for underscores."""

    # The probe failed.
    AUTHENTICATION_FAILED = auto()
    CONNECTION_CLOSED = auto()
    CONNECTION_REFUSED = auto()
    DATABASE_NOT_FOUND = auto()
    ENDPOINT_NOT_FOUND = auto()
    HOST_UNREACHABLE = auto()
    INTERNAL_ERROR = auto()
    INVALID_RESPONSE = auto()
    NAME_NOT_RESOLVED = auto()
    NO_ROUTE = auto()
    NOT_SUPPORTED = auto()
    PERMISSION_DENIED = auto()
    PROBE_FAILED = auto()
    SERVER_ERROR = auto()
    TIMEOUT = auto()
    TLS_ERROR = auto()
    # The state of a service.
    BACKEND_DOWN = auto()
    COMMAND_REPORTS_PROBLEM = auto()
    CONFIGURATION_ERROR = auto()
    CONFIGURATION_NOT_LOADED = auto()
    CRASH_LOOP = auto()
    HEALTH_CHECK_FAILED = auto()
    HEARTBEAT_MISSED = auto()
    JOB_FAILED = auto()
    NOT_FOUND = auto()
    NOT_RUNNING = auto()
    PAUSED = auto()
    RESTARTED = auto()
    SHUTTING_DOWN = auto()
    STARTING_UP = auto()
    UPDATE_PAUSED = auto()
    WRONG_IMAGE = auto()
    # Responses.
    NAME_SERVER_FAILING = auto()
    PACKET_LOSS = auto()
    QUERY_FAILED = auto()
    SLOW_QUERY = auto()
    SLOW_RESPONSE = auto()
    UNEXPECTED_ADDRESS = auto()
    UNEXPECTED_CONTENT = auto()
    UNEXPECTED_STATUS = auto()
    VALUE_TOO_HIGH = auto()
    VALUE_TOO_LOW = auto()
    # Certificates.
    CERTIFICATE_EXPIRED = auto()
    CERTIFICATE_EXPIRES_SOON = auto()
    CERTIFICATE_INVALID = auto()
    # Resources.
    CONNECTIONS_ALMOST_EXHAUSTED = auto()
    CONNECTIONS_EXHAUSTED = auto()
    DISK_ALMOST_FULL = auto()
    DISK_FULL = auto()
    FILE_SYSTEM_ERROR = auto()
    INODES_ALMOST_EXHAUSTED = auto()
    INODES_EXHAUSTED = auto()
    MEMORY_ALMOST_FULL = auto()
    MULTIXACT_IDS_ALMOST_EXHAUSTED = auto()
    NOT_MOUNTED = auto()
    OUT_OF_MEMORY = auto()
    TRANSACTION_IDS_ALMOST_EXHAUSTED = auto()
    VACUUM_HELD_BACK = auto()
    # Replication and persistence.
    ARCHIVING_FAILED = auto()
    ARCHIVING_LATE = auto()
    PERSISTENCE_FAILED = auto()
    PRIMARY_DOWN = auto()
    READ_ONLY = auto()
    REPLAY_PAUSED = auto()
    REPLICATION_BROKEN = auto()
    REPLICATION_LAG = auto()
    SLOT_LOST_WAL = auto()
    SLOT_RETAINS_WAL = auto()
    TOO_FEW_STANDBYS = auto()
    WRONG_ROLE = auto()
    # Clusters.
    BID_LOST = auto()
    CLUSTER_API_DOWN = auto()
    CLUSTER_DOWN = auto()
    CONTROLLER_MANAGER_DOWN = auto()
    CREDENTIALS_EXPIRE_SOON = auto()
    FAILOVER_IMPOSSIBLE = auto()
    NO_LEADER = auto()
    NO_READY_NODES = auto()
    NODE_PREEMPTED = auto()
    NODE_UNDER_PRESSURE = auto()
    PODS_NOT_SCHEDULED = auto()
    PROVIDER_PROBLEM = auto()
    QUORUM_AT_RISK = auto()
    SERVER_UNHEALTHY = auto()
    TOO_FEW_NODES = auto()
    TOO_FEW_REPLICAS = auto()
    WRONG_NUMBER_OF_SERVERS = auto()


class Finding(NamedTuple):
    """One thing that a run found. Build it with the functions below, which require a cause for every status but healthy."""

    status: Status
    sentence: str
    cause: Cause | None
    is_alert_only: bool = False

    @property
    def trigger_status(self) -> Status:
        return Status.UNKNOWN if self.is_alert_only else self.status

    def result(self, facts: Facts | None = None) -> Result:
        """Return a check result that has this finding as its only finding."""
        return conclude((self,), self.sentence, facts)


def healthy(sentence: str) -> Finding:
    return Finding(Status.HEALTHY, sentence, None)


def degraded(cause: Cause, sentence: str) -> Finding:
    return Finding(Status.DEGRADED, sentence, cause)


def unhealthy(cause: Cause, sentence: str) -> Finding:
    return Finding(Status.UNHEALTHY, sentence, cause)


def alert_only(cause: Cause, sentence: str) -> Finding:
    """Return an unhealthy finding that raises an alert but never triggers an automatic action. See `Result.is_alert_only`."""
    return Finding(Status.UNHEALTHY, sentence, cause, is_alert_only=True)


def unknown(cause: Cause, sentence: str) -> Finding:
    return Finding(Status.UNKNOWN, sentence, cause)


def worst_first(findings: Iterable[Finding]) -> list[Finding]:
    """Sort findings by severity. Those of the same status keep their order."""
    return sorted(findings, key=lambda finding: _WORST_FIRST.index(finding.status))


def conclude(findings: Iterable[Finding], sentence: str, facts: Facts | None = None) -> Result:
    """Return a result with the worst status of the findings and all their causes. Without findings it is healthy."""
    ordered = worst_first(findings)
    causes = tuple(dict.fromkeys(finding.cause.value for finding in ordered if finding.cause is not None))
    status = ordered[0].status if ordered else Status.HEALTHY
    is_alert_only = status is Status.UNHEALTHY and all(finding.is_alert_only for finding in ordered if finding.status is status)
    return Result(status, sentence, facts=facts, causes=causes, is_alert_only=is_alert_only)


def trigger_status_of(result: Result) -> Status:
    """Return the status of a run as failovers, remediations and traffic splits see it."""
    return result.trigger_status or (Status.UNKNOWN if result.is_alert_only else result.status)


def extend(result: Result, finding: Finding, facts: Facts | None) -> Result:
    """Return `result` with a further finding, and with other facts."""
    earlier = (Finding(result.status, result.sentence, Cause(cause), result.is_alert_only) for cause in result.causes)
    return conclude((*earlier, finding), f"{result.sentence}; {finding.sentence}", facts)


def joined(findings: Iterable[Finding]) -> str:
    """Return the messages of the findings as one line."""
    return "; ".join(finding.sentence for finding in findings)
