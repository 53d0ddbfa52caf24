import subprocess
from pathlib import Path

import pytest

from actions.base import ActionError
from actions.postgres.instance import Upstream
from actions.postgres.lifecycle import Fence, Start, _shell_safe, standby_settings
from actions.postgres.saved_files import save_own_files
from actions.postgres.session import PostgresSession
from tests.guards import GUARD
from tests.unit.actions.examples import instance


def test_standby_settings_have_conninfo_and_slot_only_with_an_upstream() -> None:
    assert standby_settings(instance(), None) == {"primary_conninfo": "", "primary_slot_name": ""}
    upstream = Upstream("n2", "192.0.2.12", 5432)
    settings = standby_settings(instance(), upstream, "slot")
    assert settings["primary_conninfo"] == instance().primary_conninfo(upstream)
    assert settings["primary_slot_name"] == "slot"
    assert "synchronous_standby_names" not in settings, "this setting is left unchanged"


@pytest.mark.parametrize("character", ["'", '"', "\\", "$", "`", "\n"])
def test_path_with_shell_metacharacters_is_refused(character: str) -> None:
    with pytest.raises(ActionError, match="cannot pass on"):
        _shell_safe(Path(f"/etc/a{character}b"))
    assert _shell_safe(Path("/etc/with space")) == "/etc/with space"


async def test_incomplete_cluster_is_not_started(tmp_path: Path) -> None:
    pg_instance = instance(data_dir=tmp_path / "data")
    pg_instance.data_dir.mkdir()
    start = Start(pg_instance, PostgresSession(pg_instance))
    with pytest.raises(ActionError, match="not contain a complete database cluster"):
        await start.apply(GUARD)
    save_own_files(pg_instance.data_dir)
    with pytest.raises(ActionError, match="needs a new base backup"):
        await start.apply(GUARD)
    assert list(pg_instance.data_dir.iterdir()) == [], "nothing was written"


@pytest.mark.parametrize(("version", "is_created"), [("14", True), ("15", False)])
async def test_start_recreates_the_statistics_directory_lost_in_a_reboot(program_dir: Path, version: str, is_created: bool) -> None:
    pg_instance = instance(data_dir=program_dir / "data", bin_dir=program_dir, socket_dir=program_dir, log_file=program_dir / "log")
    for name in ("global/pg_control", "PG_VERSION"):
        (pg_instance.data_dir / name).parent.mkdir(parents=True, exist_ok=True)
        (pg_instance.data_dir / name).write_text(f"{version}\n")
    for name, script in (("postgres", f"echo {program_dir}/14-main.pg_stat_tmp"), ("pg_ctl", "exit 1")):
        (program_dir / name).write_text(f"#!/bin/sh\n{script}\n")
        (program_dir / name).chmod(0o755)
    with pytest.raises(ActionError, match="failed to start"):
        await Start(pg_instance, PostgresSession(pg_instance)).apply(GUARD)
    assert (program_dir / "14-main.pg_stat_tmp").is_dir() is is_created


async def test_fence_kills_processes_without_a_running_server(tmp_path: Path) -> None:
    pg_instance = instance(data_dir=tmp_path)
    leftover = subprocess.Popen(["/bin/sleep", "60"], cwd=tmp_path)  # noqa: ASYNC220
    await Fence(pg_instance, PostgresSession(pg_instance), budget_s=0.5).apply(GUARD)
    assert leftover.wait(5) == -9
