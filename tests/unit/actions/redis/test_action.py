import subprocess
from pathlib import Path

from actions.instance_process import identify_process
from actions.redis.files import STANDBY, record_role
from actions.redis.lifecycle import Fence
from tests.guards import GUARD
from tests.unit.actions.examples import redis


async def test_fence_kills_a_server_that_changed_its_working_directory(tmp_path: Path) -> None:
    """CONFIG SET dir changes the server's working directory."""
    (tmp_path / "data").mkdir()
    server = subprocess.Popen(["/bin/sleep", "60"])  # noqa: ASYNC220
    try:
        process = identify_process(server.pid)
        assert process is not None
        record_role(tmp_path / "data", STANDBY, process)
        await Fence(redis(tmp_path), 1.0).apply(GUARD)
        assert server.wait(5) == -9
    finally:
        server.kill()
        server.wait()
