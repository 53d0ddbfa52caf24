from pathlib import Path

import pytest

from agent.cli.commands.sentinel_command import parse_event
from agent.cli.main import run
from agent.demo.throwaway_postgres import free_port
from agent.toolkit.errors import UsageError

FILE = """
coordination: {{local: {{path: /nowhere}}}}
nodes: {{r1: {{api: "127.0.0.1:{port}"}}}}
"""


@pytest.mark.parametrize(
    ("args", "master"),
    [
        (["+switch-master", "mymaster 192.0.2.1 6379 192.0.2.2 6379"], "mymaster"),
        (["-odown", "master mymaster 192.0.2.1 6379"], "mymaster"),
        (["+sdown", "slave 192.0.2.2:6379 192.0.2.2 6379 @ mymaster 192.0.2.1 6379"], "mymaster"),
        (["+sdown", "sentinel 5f 192.0.2.2 26379 @ my-other 192.0.2.1 6379"], "my-other"),
        (["+odown", "master mymaster 192.0.2.1 6379 #quorum 2/2"], "mymaster"),
        (["+tilt", "#tilt mode entered"], ""),
        (["+new-epoch", "17"], ""),
        (["+vote-for-leader", "5f0a 17"], ""),
        (["mymaster", "leader", "start", "192.0.2.1", "6379", "192.0.2.2", "6379"], "mymaster"),
    ],
)
def test_master_name_is_parsed_from_both_script_formats(args: list[str], master: str) -> None:
    parsed = parse_event(args)
    assert parsed[0] == master
    assert args[1] in parsed[1]


def test_reconfig_event_names_the_old_and_new_address() -> None:
    parsed = parse_event(["m", "observer", "start", "192.0.2.1", "6379", "192.0.2.2", "6380"])
    assert parsed == ("m", "Sentinel (observer) is moving m from 192.0.2.1:6379 to 192.0.2.2:6380")


@pytest.mark.parametrize("args", [[], ["+odown"], ["a", "b"], ["a"] * 6, ["a"] * 8])
def test_other_arguments_are_a_usage_error(args: list[str]) -> None:
    with pytest.raises(UsageError, match="EVENT TEXT"):
        parse_event(args)


@pytest.mark.parametrize("event", ["-odown", "-cmd-link", "-help-me", "+tilt", "-tilt"])
def test_unreachable_agent_exits_1_so_that_sentinel_retries(event: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """An event that begins with a dash must not be parsed as an option."""
    file = tmp_path / "f.yaml"
    file.write_text(FILE.format(port=free_port()))
    assert run(["sentinel-event", "--config", str(file), "--node", "r1", event, "master m 192.0.2.1 6379"]) == 1
    assert "any agent (r1: " in capsys.readouterr().err
