import subprocess
from pathlib import Path

import pytest

from actions.base import ActionError
from actions.postgres.instance import Upstream
from actions.postgres.keep import save_own_files
from actions.postgres.lifecycle import Fence, Start, _shell_safe, standby_settings
from actions.postgres.session import PostgresSession
from tests.guards import GUARD
from tests.unit.actions.examples import instance


def test_a_standby_of_nobody_and_of_somebody() -> None:
    assert standby_settings(instance(), None) == {"primary_conninfo": "", "primary_slot_name": ""}
    upstream = Upstream("n2", "192.0.2.12", 5432)
    settings = standby_settings(instance(), upstream, "slot")
    assert settings["primary_conninfo"] == instance().primary_conninfo(upstream)
    assert settings["primary_slot_name"] == "slot"
    assert "synchronous_standby_names" not in settings, "this setting is left unchanged"


@pytest.mark.parametrize("sign", ["'", '"', "\\", "$", "`", "\n"])
def test_a_path_that_means_something_to_a_shell_is_refused(sign: str) -> None:
    with pytest.raises(ActionError, match="cannot pass on"):
        _shell_safe(Path(f"/etc/a{sign}b"))
    assert _shell_safe(Path("/etc/with space")) == "/etc/with space"


async def test_what_is_no_whole_cluster_is_not_started(tmp_path: Path) -> None:
    made = instance(data_dir=tmp_path / "data")
    made.data_dir.mkdir()
    start = Start(made, PostgresSession(made))
    with pytest.raises(ActionError, match="not contain a complete database cluster"):
        await start.apply(GUARD)
    save_own_files(made.data_dir)
    with pytest.raises(ActionError, match="needs a new base backup"):
        await start.apply(GUARD)
    assert list(made.data_dir.iterdir()) == [], "nothing was written"


@pytest.mark.parametrize(("version", "is_made"), [("14", True), ("15", False)])
async def test_a_start_makes_the_folder_for_statistics_that_a_reboot_took(tmp_path: Path, version: str, is_made: bool) -> None:
    made = instance(data_dir=tmp_path / "data", bin_dir=tmp_path, socket_dir=tmp_path, log_file=tmp_path / "log")
    for name in ("global/pg_control", "PG_VERSION"):
        (made.data_dir / name).parent.mkdir(parents=True, exist_ok=True)
        (made.data_dir / name).write_text(f"{version}\n")
    for name, script in (("postgres", f"echo {tmp_path}/14-main.pg_stat_tmp"), ("pg_ctl", "exit 1")):
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    with pytest.raises(ActionError, match="failed to start"):
        await Start(made, PostgresSession(made)).apply(GUARD)
    assert (tmp_path / "14-main.pg_stat_tmp").is_dir() is is_made


async def test_a_fence_needs_no_service(tmp_path: Path) -> None:
    made = instance(data_dir=tmp_path)
    left = subprocess.Popen(["/bin/sleep", "60"], cwd=tmp_path)  # noqa: ASYNC220
    await Fence(made, PostgresSession(made), budget_s=0.5).apply(GUARD)
    assert left.wait(5) == -9
