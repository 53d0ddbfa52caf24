"""The point at which a restore stops, as an operator writes it and as Postgres settings. Pure."""

from __future__ import annotations

import re
from dataclasses import dataclass

from agent.toolkit.text import clean, format_lsn
from agent.toolkit.time_text import format_time, parse_time

MAX_NAME_BYTES = 63
FIRST_XID = 3
"""Lower transaction IDs are reserved."""
TARGET_FORMS = "a time, backup:LABEL, name:RESTORE_POINT, lsn:LSN, xid:ID or before-xid:ID"
_LABEL = re.compile(r"\d{8}-\d{6}F(?:_\d{8}-\d{6}[DI])?", re.ASCII)
_LSN = re.compile(r"([0-9A-Fa-f]{1,8})/([0-9A-Fa-f]{1,8})")
_XID = re.compile(r"\d{1,19}", re.ASCII)


@dataclass(frozen=True, slots=True)
class Target:
    """At most one position is set. Without any, the replay continues to the end of the archive and the server is promoted."""

    wall_s: float | None = None
    restore_point: str = ""
    lsn: int | None = None
    xid: int | None = None
    backup: str = ""
    """The label of a backup. The replay stops as soon as that is consistent."""
    is_inclusive: bool = True
    """Whether the commit or the record at exactly this position is replayed."""

    @property
    def is_latest(self) -> bool:
        return self == Target()

    @property
    def needs_search(self) -> bool:
        """Whether WAL must be replayed to find out if this target lies after a given backup, as for a restore point or a transaction ID."""
        return bool(self.restore_point) or self.xid is not None

    def conflict_with(self, label: str | None) -> str:
        """Return why a restore to this target cannot start from the backup with this label, or an empty string."""
        if not self.backup or label in (None, self.backup):
            return ""
        return f"--to backup:{self.backup} and --backup {label} name different backups; leave one of them out"

    @property
    def settings(self) -> dict[str, str]:
        exclusive = {} if self.is_inclusive else {"recovery_target_inclusive": "off"}
        if self.backup:
            return {"recovery_target": "immediate"}
        if self.xid is not None:
            return {"recovery_target_xid": str(self.xid), **exclusive}
        if self.wall_s is not None:
            return {"recovery_target_time": format_time(self.wall_s).replace("Z", "+00"), **exclusive}
        if self.lsn is not None:
            return {"recovery_target_lsn": format_lsn(self.lsn), **exclusive}
        return {"recovery_target_name": self.restore_point} if self.restore_point else {}


def parse_target(text: str) -> Target:
    """Parse a restore target. A backup label or an LSN needs no prefix. Raises ValueError."""
    text = text.strip()
    kind, _, value = text.partition(":")
    if _LABEL.fullmatch(text) or _LSN.fullmatch(text):
        kind = "lsn" if "/" in text else "backup"
        value = text
    if kind == "backup":
        if not _LABEL.fullmatch(value):
            raise _parse_error("a label from `quorate backup list`, such as backup:20270103-010002F", text)
        return Target(backup=value)
    if kind == "name":
        if not value.isprintable() or not 0 < len(value.encode()) <= MAX_NAME_BYTES:
            raise _parse_error(f"the name of a restore point, of 1 to {MAX_NAME_BYTES} bytes", text)
        return Target(restore_point=value)
    if kind == "lsn":
        return _lsn_target(value)
    if kind in ("xid", "before-xid"):
        if not _XID.fullmatch(value) or int(value) % (1 << 32) < FIRST_XID:
            raise _parse_error(f"a transaction ID, such as {kind}:7412", text)
        return Target(xid=int(value), is_inclusive=kind == "xid")
    if not text[:1].isdecimal() or text.isdecimal():
        raise _parse_error(TARGET_FORMS, text)
    return Target(parse_time(text))


def _lsn_target(text: str) -> Target:
    """Return a target that excludes the record at the LSN. pg_current_wal_lsn() and pg_waldump show where the unwanted change begins."""
    match = _LSN.fullmatch(text)
    if match is None:
        raise _parse_error("an LSN, such as lsn:16/B374D848", text)
    return Target(lsn=(int(match[1], 16) << 32) + int(match[2], 16), is_inclusive=False)


def _parse_error(expected: str, text: str) -> ValueError:
    return ValueError(f'expected {expected}, but got "{clean(text, 60)}"')
