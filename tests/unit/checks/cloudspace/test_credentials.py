import json
import sys
import threading
from pathlib import Path

import pytest

from agent.toolkit.clients.kubernetes import Access, CredentialCommand
from checks.base import RunLog
from checks.cloudspace.cluster import ClusterClient, PollSettings
from checks.cloudspace.credentials import ClusterAuth
from checks.network import Failure, ProbeFailed, Progress, Reason

API = "client.authentication.k8s.io/v1"
COUNTING_SCRIPT = """
import json, os, pathlib, sys
runs = pathlib.Path(sys.argv[1])
runs.write_text(runs.read_text() + "x" if runs.exists() else "x")
assert json.loads(os.environ["KUBERNETES_EXEC_INFO"])["spec"] == {"interactive": False, "cluster": {"server": "here"}}
print(sys.argv[2])
"""


def auth_with_command(runs: Path, output: object) -> ClusterAuth:
    command = CredentialCommand((sys.executable, "-c", COUNTING_SCRIPT, str(runs), json.dumps(output)), API, {}, {"server": "here"})
    access = Access("http://127.0.0.1:1", command=command)
    return ClusterAuth("its API", lambda: access)


async def token_at(auth: ClusterAuth, now_wall_s: float | None) -> str | None:
    async with auth.open(Progress(RunLog()), now_wall_s) as (_, key):
        return key.token and key.token.get_secret_value()


async def test_command_credentials_are_cached_until_a_minute_before_expiry(tmp_path: Path) -> None:
    runs = tmp_path / "runs"
    auth = auth_with_command(runs, {"status": {"token": "hunter2", "expirationTimestamp": "1970-01-01T01:00:00Z"}})
    for now_wall_s in (None, 0.0, 3539.0):
        assert await token_at(auth, now_wall_s) == "hunter2"
    assert runs.read_text() == "x"
    await token_at(auth, 3541.0)
    assert runs.read_text() == "xx"
    assert auth.discard_rejected()
    await token_at(auth, None)
    assert runs.read_text() == "xxx"


@pytest.mark.parametrize(
    ("output", "sentence"),
    [
        ({}, "did not print an ExecCredential"),
        ({"status": {"clientKeyData": None}}, "neither a token nor a certificate"),
        ({"status": {"token": "a\nb"}}, "contains a line break"),
    ],
)
async def test_invalid_output_of_a_credential_command_is_reported(output: object, sentence: str, tmp_path: Path) -> None:
    with pytest.raises(ProbeFailed, match=sentence):
        await token_at(auth_with_command(tmp_path / "runs", output), None)


async def test_a_slow_kubeconfig_neither_blocks_the_event_loop_nor_counts_as_down() -> None:
    released = threading.Event()

    def read_slowly() -> Access:
        released.wait(60)
        raise ProbeFailed(Reason.FAILED, "the event loop waited for this")

    client = ClusterClient("east", ClusterAuth("its API", read_slowly), PollSettings())
    result = await client.poll(Progress(RunLog(), timeout_s=0.05))
    released.set()
    assert result == Failure(Reason.LOCAL, "its API could not be probed: reading the credentials took longer than 0.05 s")
