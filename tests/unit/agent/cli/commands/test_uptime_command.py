from pathlib import Path

import pytest

from tests.unit.agent.cli.conftest import Run
from tests.unit.agent.web.fake_agent import FakeAgent


def test_options_reach_the_agent(quorate: Run, config: Path, fake_agent: FakeAgent) -> None:
    result = quorate("uptime", "a&b*", "-l", "team=a b", "-p", "2026-01-01 00:00Z..2026-01-02 01:00+01", "--outages", "--config", config)
    (query,) = fake_agent.uptime_queries
    assert (query.patterns, query.labels, query.outages) == (("a&b*",), {"team": "a b"}, 10_000)
    assert (query.start_ms, query.end_ms, result.code) == (1_767_225_600_000, 1_767_312_000_000, 64)


@pytest.mark.parametrize("options", [("-p", "yesterday"), ("-p", "2026-02-30"), ("-p", "2026-02..2026-01"), ("-l", "team")])
def test_invalid_option_is_refused_before_any_request(quorate: Run, dead_config: Path, options: tuple[str, str]) -> None:
    assert quorate("uptime", *options, "--config", dead_config).code == 64
