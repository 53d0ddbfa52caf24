"""Tests the adapter without a server. tests/integration/redis/test_failover.py tests it with three."""

import os
from pathlib import Path

import pytest

from actions.base import ActionError
from actions.redis.files import HistoryEntry
from actions.redis.instance import NO_UPSTREAM, Upstream
from agent.configuration.loader import parse
from agent.decision.view import ServiceState
from agent.engines.redis.adapter import RedisAdapter, SyncSource
from agent.engines.redis.builder import redis_service
from checks.redis.facts import LinkFacts
from tests.guards import GUARD

CONFIG_TEMPLATE = """\
coordination: {{local: {{path: /var/lib/q.sqlite}}}}
nodes: {{r1: {{}}, r2: {{api: 127.0.0.1:8481}}}}
groups:
  cache:
    engine: redis
    members:
      r1: {{port: 1, data_dir: {folder}}}
      r2: {{port: 2, data_dir: /srv/r2}}
    redis: {{config_file: {folder}/redis.conf}}
"""


@pytest.fixture
def service(tmp_path: Path) -> RedisAdapter:
    return redis_service(parse(CONFIG_TEMPLATE.format(folder=tmp_path), "f", {}), "cache", "r1")


async def test_stopped_server_can_be_read_sealed_and_fenced(service: RedisAdapter, tmp_path: Path) -> None:
    assert (service.data_dir, service.owner_uid, service.main_pid()) == (tmp_path, os.geteuid(), None)
    status = await service.read(1.0)
    assert (status.state, status.sealed, status.position) == (ServiceState.DOWN, False, None)
    (tmp_path / "redis.conf").write_text("port 1\n")
    await service.seal(GUARD)
    assert (await service.read(1.0)).sealed
    await service.fence(GUARD)
    await service.close()


async def test_replies_cannot_wait_for_a_member_at_the_same_address(service: RedisAdapter) -> None:
    await service.set_sync_names((), GUARD)
    with pytest.raises(ActionError, match="no member at another host's address"):
        await service.set_sync_names(("r2",), GUARD)


def link_to(host: str, port: int) -> LinkFacts:
    return LinkFacts(host, port, is_up=False, down_s=None, is_syncing=False, silent_s=None, unapplied_bytes=0)


def test_replicas_history_is_inferred_when_the_leader_dies_right_after_a_full_sync() -> None:
    process_id = (17, 4711)
    sync_source = SyncSource(process_id, "aa", Upstream("r2", "192.0.2.2", 6379), HistoryEntry("xx", 4, 3, 500))
    assert sync_source.entry_for("bb", link_to("192.0.2.2", 6379), process_id) == HistoryEntry("bb", 4, 3, 500)
    assert sync_source.entry_for("bb", link_to(*NO_UPSTREAM), process_id) == HistoryEntry("bb", 4, 3, 500)
    assert sync_source.entry_for("bb", link_to("192.0.2.9", 6379), process_id) is None, "it was pointed at another upstream"
    assert sync_source.entry_for("aa", link_to("192.0.2.2", 6379), process_id) is None, "no data was received"
    assert sync_source.entry_for("bb", link_to(*NO_UPSTREAM), (18, 4712)) is None, "it was restarted, perhaps empty"
