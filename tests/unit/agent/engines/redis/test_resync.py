from __future__ import annotations

import pytest

from agent.engines.redis.resync import resync_warning

MIB = 1 << 20
INFO = {"used_memory": 1000 * MIB, "repl_backlog_size": MIB, "rdb_last_bgsave_time_sec": 2, "rdb_current_bgsave_time_sec": -1}


@pytest.mark.parametrize(
    ("changes", "write_bytes_per_s", "named"),
    [
        ({}, 0, []),
        ({}, 2 * MIB, ["repl-backlog-size", "128.0 MiB"]),
        ({"repl_backlog_size": 128 * MIB}, 2 * MIB, []),
        ({"rdb_last_bgsave_time_sec": 8}, 0, ["stop_timeout"]),
        ({"used_memory": 10 * MIB, "rdb_last_bgsave_time_sec": 8}, 2 * MIB, []),
    ],
)
def test_warning_names_the_setting_that_would_cause_a_full_sync(changes: dict[str, int], write_bytes_per_s: int, named: list[str]) -> None:
    warning = resync_warning({name: str(value) for name, value in (INFO | changes).items()}, write_bytes_per_s, 5.0)
    assert [text for text in ("repl-backlog-size", "128.0 MiB", "stop_timeout") if text in warning] == named
    assert bool(warning) == bool(named)
