"""Tests of the action that each remote fencing method runs, with its placeholders filled in."""

import sys
from pathlib import Path

import pytest

from actions.base import ActionError
from agent.configuration.model import DockerFence, HttpFence, RemoteFence
from agent.group.fences.remote_fence import RemoteFencer

ADDRESSES = {"pg1": "127.0.0.1", "pg2": "192.0.2.12"}


async def test_exec_fence_gets_the_node_address_and_epoch(tmp_path: Path) -> None:
    output_file = tmp_path / "said"
    script = f"import sys; open({str(output_file)!r}, 'w').write(' '.join(sys.argv[1:]))"
    fencer = RemoteFencer(RemoteFence(exec=(sys.executable, "-c", script, "{node}", "{address}", "{epoch}"), timeout=240.0), ADDRESSES)
    assert "succeeded" in await fencer.fence("pg2", 6)
    assert output_file.read_text() == "pg2 192.0.2.12 6"


async def test_docker_fence_uses_the_container_of_the_node() -> None:
    docker = DockerFence(engine="unix:///nowhere/{node}.sock", containers={"pg1": "db-1"})
    fencer = RemoteFencer(RemoteFence(docker=docker), ADDRESSES)
    with pytest.raises(ActionError, match="Docker is unreachable"):
        await fencer.fence("pg1", 6)
    with pytest.raises(ActionError, match="no container for pg2"):
        await fencer.fence("pg2", 6)


async def test_http_fence_sends_its_request_to_the_nodes_address() -> None:
    fencer = RemoteFencer(RemoteFence(http=HttpFence(url="http://{address}:1/{node}")), ADDRESSES)
    with pytest.raises(ActionError, match="the remote fence is unreachable"):
        await fencer.fence("pg1", 6)


async def test_unknown_node_or_missing_method_raises() -> None:
    with pytest.raises(ActionError, match="pg9 is not in the configuration"):
        await RemoteFencer(RemoteFence(exec=("/bin/true",)), ADDRESSES).fence("pg9", 6)
    with pytest.raises(ActionError, match="no fencing method"):
        await RemoteFencer(RemoteFence(), ADDRESSES).fence("pg1", 6)
