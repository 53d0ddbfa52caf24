import asyncio

import pytest

from actions.base import ActionError
from actions.weights.base import Counters, ProxyState
from actions.weights.haproxy import HAProxyWeightOptions, HAProxyWeights
from tests.polling import eventually_async
from tests.servers.weighted_proxies import answers, browser, fetch, running

pytestmark = pytest.mark.slow


@pytest.fixture
def haproxy(sides):
    with running("haproxy", sides) as server:
        yield server


def weights_of(haproxy, **options):
    return HAProxyWeights(HAProxyWeightOptions(**{"timeout": 60.0, **haproxy.options, **options}))


async def test_each_side_gets_its_share_whatever_its_number_of_servers(haproxy, sides):
    proxy = weights_of(haproxy)
    assert await proxy.read() == ProxyState({"blue": 67, "green": 33})
    await proxy.update({"blue": 95, "green": 5})
    await sides["green"].refuse()
    found = await answers(haproxy.clients, 200)
    assert found["blue"] in range(188, 193)
    assert await proxy.read() == ProxyState({"blue": 95, "green": 5})
    assert await proxy.counters(None) == {"blue": Counters(found["blue"], 0, 0, 0), "green": Counters(found["503"], found["503"], 0, 0)}


async def test_a_sticky_client_leaves_a_side_at_0_whose_open_request_finishes(haproxy, sides):
    proxy = weights_of(haproxy)
    await proxy.update({"blue": 0, "green": 100})
    async with browser(is_sticky=True) as session:
        assert await fetch(session, haproxy.clients) == "green"
        request = asyncio.create_task(fetch(session, f"{haproxy.clients}/long"))
        await eventually_async(lambda: sides["green"].open)
        await proxy.update({"blue": 100, "green": 0})
        assert (await fetch(session, haproxy.clients), (await proxy.counters(None))["green"].open_requests) == ("blue", 1)
        sides["green"].release.set()
        assert await request == "green"


async def test_a_server_that_an_operator_drains_stays_so(haproxy):
    proxy = weights_of(haproxy)
    await proxy.update({"blue": 100, "green": 0})
    haproxy.said("set server app/b2 state drain")
    before = haproxy.said("show servers state app").splitlines()[3].split()[:9]
    await proxy.update({"blue": 100, "green": 0})
    assert haproxy.said("show servers state app").splitlines()[3].split()[:9] == before


async def test_mistakes_in_the_setup_are_named(haproxy):
    assert (await weights_of(haproxy, servers={"blue": ["b1"], "green": ["g7"]}).read()).missing.keys() == {"green"}
    with pytest.raises(ActionError, match="did not return the state of backend shop"):
        await weights_of(haproxy, backend="shop").read()
    with pytest.raises(ActionError, match="Permission denied"):
        await weights_of(haproxy, socket=str(haproxy.directory / "reader.sock")).update({"blue": 100, "green": 0})
    haproxy.kill()
    haproxy.mode = "tcp"
    haproxy.start()
    with pytest.raises(ActionError, match="no HTTP counters"):
        await weights_of(haproxy).counters(None)
