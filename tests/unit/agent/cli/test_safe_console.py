"""Control characters in what an agent sends, such as a reason that an earlier version stored, never reach the terminal."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

import pytest

from agent.reporting.status import RemediationsStatus
from agent.toolkit.errors import CoordinationRefused
from tests.unit.agent.cli.conftest import Run
from tests.unit.agent.web.face import Face

TEXT = "work\x1b]0;title\x07\x9b2J\r\x7f\u202e"


@pytest.mark.parametrize("command", ["status", "status -o json", "remediation list", "remediation list -o json", "remediation pause"])
def test_no_control_character_is_printed(quorate: Run, config: Path, face: Face, command: str) -> None:
    face.remediation_runs = (replace(face.remediation_runs[0], alert=TEXT),)
    face.document = replace(face.document, remediations=RemediationsStatus(TEXT, face.remediation_runs))
    face.error = CoordinationRefused(TEXT) if "pause" in command else None
    ran = quorate(*command.split(), "--config", config, "--node", "pg1")
    printed = ran.out + ran.err
    assert ("title" in printed, printed.replace("\n", "").isprintable()) == (True, True), printed
    if "json" in command:
        assert json.dumps(TEXT) in json.dumps(json.loads(ran.out))
