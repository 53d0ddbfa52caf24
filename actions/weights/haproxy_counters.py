"""Turns the counters of one HAProxy server into requests and errors.

No sum of the counters does that, because they overlap, and differently in each version:

    what happened                          2.6               3.0
    a timeout before the response header   eresp             eresp
    the server closed before the header    eresp             eresp twice
    the same, on a reused connection       none              eresp, srv_abrt
    the server closed within the body      eresp, srv_abrt   eresp, and either srv_abrt or cli_abrt
    a timeout within the body              srv_abrt          cli_abrt
    a malformed body                       eresp             eresp

But `stot` counts each attempt once, and the `hrsp` counters each header. Their difference shows the failures without a header.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from actions.weights.base import Counters

_HEADERS = ("hrsp_2xx", "hrsp_3xx", "hrsp_4xx", "hrsp_5xx", "hrsp_other")
"""A 1xx response is not among them: except for an upgrade, the request then still waits for its header."""
_CUMULATIVE = ("stot", "econ", "wretr", "wredis", "eresp", "cli_abrt", "srv_abrt", "hrsp_1xx", *_HEADERS)
COLUMNS = ("scur", *_CUMULATIVE)
"""The columns of `show stat` that are needed."""


@dataclass(frozen=True, slots=True)
class ServerTally:
    """The totals of a server as of `row`."""

    totals: Counters = field(default_factory=Counters)
    row: Mapping[str, int] = field(default_factory=dict)
    max_waiting: int = 0
    """At most this many attempts can still get a header, or fail without one."""
    min_waiting: int = 0
    """At least this many have neither got a header nor been counted as failed."""

    def advanced_to(self, row: Mapping[str, int]) -> ServerTally:
        """Return the tally with the increase up to `row`. If a counter has decreased, HAProxy was reloaded, and all of `row` is new."""
        increase = {column: row[column] - self.row.get(column, 0) for column in _CUMULATIVE}
        if min(increase.values()) < 0:
            return ServerTally(self.totals).advanced_to(row)
        headers = sum(increase[column] for column in _HEADERS)
        given_up = increase["econ"] + increase["wredis"]  # failed connections, and requests that were sent to another server instead
        without_header = increase["stot"] - headers - given_up
        candidates = max(0, self.max_waiting + without_header)
        unanswered = min(candidates, increase["eresp"])
        abandoned = min(candidates - unanswered, increase["cli_abrt"])
        unexplained = max(0, self.min_waiting + without_header - unanswered - abandoned - increase["wretr"] - increase["hrsp_1xx"])
        dropped = max(0, unexplained - row["scur"])  # they are no longer open, and are in no counter
        # An unanswered request on a reused connection is in srv_abrt too, and then only once in eresp.
        failed = min(unanswered + increase["srv_abrt"], max(increase["eresp"], increase["srv_abrt"])) + increase["cli_abrt"]
        failed = max(failed, increase["eresp"] - unanswered)  # a malformed body is in neither of the abort counters
        totals = Counters(
            requests=self.totals.requests + increase["hrsp_1xx"] + headers + given_up + unanswered + abandoned + dropped,
            errors=self.totals.errors + increase["hrsp_5xx"] + given_up + failed + dropped,
            client_errors=self.totals.client_errors + increase["hrsp_4xx"],
        )
        return ServerTally(totals, row, min(candidates - unanswered - abandoned, row["scur"]), unexplained - dropped)
