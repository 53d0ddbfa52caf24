"""Everything that a check plugin needs. See docs/plugins.md."""

from checks.base import AnyCheck, Check, CheckOptions, Facts, Level, Measurement, Result, RunLog, Status, Unit

__all__ = ["AnyCheck", "Check", "CheckOptions", "Facts", "Level", "Measurement", "Result", "RunLog", "Status", "Unit"]
