from dataclasses import replace

import pytest

from actions.base import ActionError
from actions.weights.base import Counters, ProxyState
from actions.weights.nginx import NginxWeightOptions, NginxWeights
from tests.polling import eventually_async
from tests.servers.weighted_proxies import answers, running

pytestmark = [pytest.mark.slow, pytest.mark.extended]


@pytest.fixture
def nginx(sides):
    with running("nginx", sides) as server:
        yield server


def weights_of(nginx, **options):
    return NginxWeights(NginxWeightOptions(**{"timeout": 60.0, **nginx.options, **options}))


async def test_weights_are_applied_and_read_back_without_needless_reloads(nginx):
    proxy = weights_of(nginx, settings={"keepalive": "4"})
    old_workers = set(nginx.workers)
    await proxy.update({"blue": 95, "green": 5})
    await eventually_async(lambda: not old_workers & set(nginx.workers))
    assert await answers(nginx.clients, 200) == {"blue": 190, "green": 10}
    assert await proxy.read() == ProxyState({"blue": 95, "green": 5})
    workers = nginx.workers
    await weights_of(nginx, settings={"keepalive": "4"}).update({"blue": 95, "green": 5})
    assert nginx.workers == workers


async def test_requests_are_counted_in_the_access_log_across_a_rotation(nginx, sides):
    proxy = weights_of(nginx)
    await proxy.update({"blue": 0, "green": 100})
    await proxy.counters(None)
    expected = {
        "": Counters(2),
        "404": Counters(4, client_errors=2),
        "500": Counters(6, 2, client_errors=2),
        "grpc": Counters(8, 4, client_errors=2),
        "breaks": Counters(10, 6, client_errors=2),
        "slow": Counters(12, 6, slow=2, client_errors=2),
    }
    for fault, counters in expected.items():
        nginx.access_log.rename(nginx.directory / f"app.log.{fault}")
        nginx.reload()
        sides["green"].fault = fault
        await answers(nginx.clients, 2)
        await eventually_async(lambda: nginx.access_log.read_text().count("\n") == 2)
        counted = (await proxy.counters(0.3 if fault == "slow" else None)).sides
        assert [replace(side, latencies=None) for side in counted.values()] == [Counters(), counters]
    assert (counted["green"].latencies.requests, counted["green"].latencies.slower_than(0.2)) == (12, 2)


async def test_request_retried_on_the_other_side_counts_as_an_error_of_the_first_side(nginx, sides):
    proxy = weights_of(nginx)
    await proxy.update({"blue": 5, "green": 95})
    nginx.reload()
    await proxy.counters(None)
    await sides["green"].refuse()
    assert await answers(nginx.clients, 1) == {"blue": 1}
    await eventually_async(nginx.access_log.read_text)
    assert (await proxy.counters(None)).sides == {"blue": Counters(1), "green": Counters(1, 1)}


async def test_a_file_that_nginx_rejects_is_restored(nginx):
    await weights_of(nginx).update({"blue": 100, "green": 0})
    before = nginx.file.read_text()
    with pytest.raises(ActionError, match="unknown directive"):
        await weights_of(nginx, settings={"no_such": "1"}).update({"blue": 0, "green": 100})
    assert (nginx.file.read_text(), await weights_of(nginx).read()) == (before, ProxyState({"blue": 100, "green": 0}))


async def test_weights_written_while_nginx_is_stopped_apply_when_it_starts(nginx):
    nginx.kill()
    nginx.file.unlink()
    with pytest.raises(ActionError, match="nothing is listening"):
        await weights_of(nginx).read()
    with pytest.raises(ActionError, match="reload command"):
        await weights_of(nginx).update({"blue": 0, "green": 100})
    nginx.start()
    assert await answers(nginx.clients, 4) == {"green": 4}


async def test_a_reload_without_effect_is_an_error_and_is_not_repeated(nginx, tmp_path):
    proxy = weights_of(nginx, reload=["/bin/sh", "-c", f"echo >> {tmp_path}/reloads"], timeout=2.0)
    for _ in range(2):
        with pytest.raises(ActionError, match="has not loaded"):
            await proxy.update({"blue": 0, "green": 100})
    assert (tmp_path / "reloads").read_text() == "\n"
