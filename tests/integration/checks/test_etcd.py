"""The `etcd` check against real servers."""

import asyncio
from pathlib import Path

import pytest

from checks.base import Level, Result, RunLog, Status
from checks.etcd import EtcdCheck, EtcdOptions
from tests.lab.servers.consul.consul import free_loopback_addresses
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.etcd import VERSIONS, etcd_cluster, issue_certificates


async def probe(url: str, level: Level = Level.DEEP, **options: object) -> Result:
    check = EtcdCheck(level, EtcdOptions.model_validate({"url": url, "slow_after": "60s", **options}))
    result = await check.probe(WAIT_LIMIT_S, RunLog())
    await check.close()
    return result


async def until(status: Status, cause: str, url: str, **options: object) -> None:
    async def matches() -> bool:
        result = await probe(url, **options)
        return (result.status, "".join(result.causes)) == (status, cause)

    await eventually_async(matches, what=f"{status} {cause}")


@pytest.mark.parametrize("version", VERSIONS)
async def test_server_with_tls_and_authentication_is_checked_without_a_user(version: str, tmp_path: Path) -> None:
    addresses = free_loopback_addresses(1)
    tls = issue_certificates(tmp_path, addresses)
    with etcd_cluster(version, tls=tls, addresses=addresses) as etcd:
        etcd.enable_authentication()
        options = {"ca": tls.ca, "cert": tmp_path / "unnamed.pem"}
        assert [(await probe(etcd.urls[0], level, peers=1, **options)).status for level in Level] == [Status.HEALTHY] * 3
        assert (await probe(etcd.urls[0], slow_after=0.000001, **options)).causes == ("slow_response",)
        assert (await probe(etcd.urls[0], cert=options["cert"])).status is Status.UNHEALTHY


@pytest.mark.extended
@pytest.mark.parametrize("version", VERSIONS)
async def test_lost_servers_are_reported(version: str) -> None:
    with etcd_cluster(version) as etcd:
        url = etcd.urls[0]
        await until(Status.HEALTHY, "", url, peers=3)
        await until(Status.DEGRADED, "wrong_number_of_servers", url, peers=2)
        etcd.servers[1].kill()
        await until(Status.DEGRADED, "quorum_at_risk", url, peers=3)
        etcd.servers[2].kill()
        await until(Status.UNHEALTHY, "no_leader", url, peers=3)
        assert (await probe(url, Level.LIVENESS)).status is Status.HEALTHY


@pytest.mark.extended
@pytest.mark.parametrize("version", VERSIONS)
async def test_growing_database_is_reported_before_it_is_full(version: str) -> None:
    with etcd_cluster(version, servers=1, flags=("--quota-backend-bytes=4000000",)) as etcd:
        causes: dict[str, Status] = {}
        for _ in range(200):
            await asyncio.to_thread(etcd.etcdctl, "put", "key", stdin="x" * 50_000, check=False)
            result = await probe(etcd.urls[0])
            causes["".join(result.causes)] = result.status
            if result.status is Status.UNHEALTHY:
                break
        assert list(causes.items()) == [
            ("", Status.HEALTHY),
            ("configuration_error", Status.DEGRADED),
            ("disk_almost_full", Status.DEGRADED),
            ("disk_full", Status.UNHEALTHY),
        ]
