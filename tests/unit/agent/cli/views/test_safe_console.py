"""Control characters in what an agent sends, such as a reason that an earlier version stored, never reach the terminal."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from agent.reporting.status import RemediationsStatus
from agent.toolkit.errors import CoordinationRefused
from tests.unit.agent.cli.conftest import Run
from tests.unit.agent.web.fake_agent import FakeAgent

TEXT = "work\x1b]0;title\x07\x9b2J\r\x7f\u202e"


@pytest.mark.parametrize("command", ["status", "status -o json", "remediation list", "remediation list -o json", "remediation pause"])
def test_no_control_character_is_printed(quorate: Run, config: Path, fake_agent: FakeAgent, command: str) -> None:
    fake_agent.remediation_runs = (replace(fake_agent.remediation_runs[0], alert=TEXT),)
    fake_agent.document = replace(fake_agent.document, remediations=RemediationsStatus(TEXT, fake_agent.remediation_runs))
    fake_agent.error = CoordinationRefused(TEXT) if "pause" in command else None
    result = quorate(*command.split(), "--config", config, "--node", "pg1")
    printed = result.out + result.err
    assert ("title" in printed, printed.replace("\n", "").isprintable()) == (True, True), printed
    if "json" in command:
        assert json.dumps(TEXT) in json.dumps(json.loads(result.out))
