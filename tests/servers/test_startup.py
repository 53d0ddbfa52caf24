"""A test server that cannot start fails its test at once, with its own error."""

import socket

import pytest

from tests.lab.servers.consul.consul import ConsulCluster, ConsulNotReady, ConsulServer, ServerPlan, free_loopback_addresses
from tests.plugins.left_out import require_part
from tests.servers.etcd import etcd_cluster
from tests.servers.name_servers import BindServer
from tests.servers.redis import RedisServer

pytestmark = pytest.mark.slow


def test_redis_with_an_invalid_setting():
    with (
        RedisServer(require_part("Redis"), settings={"maxmemory": "much"}) as server,
        pytest.raises(AssertionError, match=r"(?s)exited with status 1.*maxmemory much"),
    ):
        server.start()


def test_bind_that_keeps_running_without_its_zone():
    with (
        BindServer(require_part("BIND"), records="db IN A no-address") as server,
        pytest.raises(AssertionError, match=r"(?s)cannot serve the zone.*no-address"),
    ):
        server.start()


def test_etcd_with_an_invalid_flag():
    with pytest.raises(AssertionError, match=r"(?s)exited with status.*election-timeout"), etcd_cluster(flags=["--election-timeout=1"]):
        pass


def test_consul_whose_port_is_in_use(tmp_path):
    (address,) = free_loopback_addresses(1)
    cluster = ConsulCluster([ConsulServer(ServerPlan("consul", tmp_path, require_part("Consul"), address))])
    with socket.create_server((address, 8300)):
        cluster.servers[0].start()
        with pytest.raises(ConsulNotReady, match=r"(?s)has exited.*8300"):
            cluster.wait_leader()
