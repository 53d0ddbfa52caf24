"""Real restic repositories for a Redis group on loopback, and the commands that a user runs against it."""

import asyncio
import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.pgbackrest import program
from tests.servers.redis_group import RedisGroup

PASSWORD = "correct horse"
CONFIRMED = ("--yes", "--accept-data-loss")


class ResticRepositories:
    """Directories in `directory`, which `quorate backup setup` or `restic init` turns into repositories."""

    def __init__(self, directory: Path, count: int = 1) -> None:
        self.program = program("restic")
        self.paths = tuple(directory / f"repo{number}" for number in range(1, count + 1))
        self.env_file = directory / "restic.env"
        self.set_password(PASSWORD)

    def set_password(self, password: str) -> None:
        self.env_file.write_text(f"RESTIC_PASSWORD='{password}'\n")

    def keys(self, **restic_options: object) -> dict[str, object]:
        """Return the group's `backups` section, without schedules. `restic_options` is added to `restic`."""
        return {
            "backups": {
                "restic": {"repositories": list(map(str, self.paths)), "env_file": str(self.env_file), **restic_options},
                "schedules": [],
            }
        }

    def command(self, *arguments: str, number: int = 1) -> list[str]:
        return [str(self.program), "--no-cache", f"--repo={self.paths[number - 1]}", *arguments]

    @property
    def environment(self) -> dict[str, str]:
        return os.environ | {"RESTIC_PASSWORD": PASSWORD, "TZ": "UTC"}

    def run(self, *arguments: str, number: int = 1, stdin: bytes = b"") -> bytes:
        command = self.command(*arguments, number=number)
        result = subprocess.run(command, check=False, input=stdin, capture_output=True, timeout=WAIT_LIMIT_S, env=self.environment)
        assert result.returncode == 0, result.stderr
        return result.stdout

    def labels(self, number: int = 1) -> list[str]:
        """Return the labels of the snapshots that contain data, oldest first."""
        listing = json.loads(self.run("snapshots", "--json", "--no-lock", "--path=/dump.rdb", number=number))
        return [snapshot["id"][:8] for snapshot in sorted(listing, key=lambda snapshot: snapshot["time"])]

    def files(self) -> set[Path]:
        return {file for path in self.paths for file in path.rglob("*")}

    def store_as_first_release(self, content: bytes, time: str) -> str:
        """Store a snapshot of one key in repository 1, with the tags of release 0.2.0, and return its label."""
        before = self.labels()
        tags = f"--tag=quorate,keys=1,bytes={len(content)},memory=1"
        self.run("backup", "--stdin", "--stdin-filename=dump.rdb", "--host=cache", tags, f"--time={time}", stdin=content)
        return next(label for label in self.labels() if label not in before)

    def damage(self, pattern: str, number: int = 1) -> None:
        """Change one byte in each of these files."""
        for file in self.paths[number - 1].glob(pattern):
            content = bytearray(file.read_bytes())
            content[20] ^= 1
            file.chmod(0o600)
            file.write_bytes(content)


async def run_quorate(group: RedisGroup, *args: str) -> tuple[int | None, str, str]:
    """Run a quorate command, and return its exit code, its output and its errors."""
    command = (sys.executable, "-m", "agent", *args, "--config", str(group.folder / "quorate.yaml"))
    process = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.PIPE)
    try:
        async with asyncio.timeout(3 * WAIT_LIMIT_S):
            output, errors = (stream.decode() for stream in await process.communicate())
    except TimeoutError:
        process.kill()
        raise AssertionError(f"{args} did not end\n{group.logs()}") from None
    return process.returncode, output, errors


async def quorate(group: RedisGroup, *args: str, code: int = 0) -> str:
    """Run a quorate command, assert its exit code, and return its output."""
    actual_code, output, errors = await run_quorate(group, *args)
    assert actual_code == code, f"{output}\n{errors}\n{group.logs()}"
    return output if "json" in args else output + errors


async def document(group: RedisGroup, *args: str, code: int = 0) -> Any:
    return json.loads(await quorate(group, *args, "--output", "json", code=code))


async def replicate(group: RedisGroup, value: str) -> None:
    """Set the key `a` on the leader, and wait until every member has it."""
    await group.ask(await group.wait_healthy(), "SET", "a", value)
    await wait_for_value(group, value)


async def wait_for_value(group: RedisGroup, value: str) -> None:
    await eventually_async(
        lambda: all(group.raw_reply(name, "GET", "a").endswith(f"\n{value}\r\n") for name in group.ports), what=f"a = {value}"
    )
