import pytest

from actions.base import ActionError
from actions.weights.base import Counters, ProxyState
from actions.weights.traefik import TraefikWeightOptions, TraefikWeights
from tests.polling import eventually_async
from tests.servers.weighted_proxies import answers, browser, fetch, running

pytestmark = pytest.mark.slow


@pytest.fixture
def traefik(sides):
    with running("traefik", sides) as server:
        yield server


def weights_of(traefik, **options):
    return TraefikWeights(TraefikWeightOptions(**{"timeout": 60.0, **traefik.options, **options}))


async def test_weights_are_applied_read_back_and_counted(traefik, sides):
    proxy = weights_of(traefik)
    assert (await proxy.read(), await proxy.counters(0.3)) == (ProxyState(), {"blue": Counters(), "green": Counters()})
    await proxy.update({"blue": 95, "green": 5})
    sides["green"].fault, sides["green"].every = "500", 2
    assert await answers(traefik.clients, 200) == {"blue": 190, "green": 5, "500": 5}
    assert await proxy.read() == ProxyState({"blue": 95, "green": 5})
    assert await proxy.counters(5.0) == {"blue": Counters(190), "green": Counters(10, 5)}
    with pytest.raises(ActionError, match="buckets: 100ms, 300ms, 1200ms, 5s"):
        await proxy.counters(0.25)


async def test_a_sticky_client_leaves_a_side_at_0_which_may_then_be_removed(traefik, sides):
    proxy = weights_of(traefik)
    await proxy.update({"blue": 50, "green": 50})
    async with browser(is_sticky=True) as session:
        (first,) = {await fetch(session, traefik.clients) for _ in range(6)}
        (other,) = sides.keys() - {first}
        await proxy.update({first: 0, other: 100})
        traefik.change(traefik.services({other: sides[other].port}))

        async def missing():
            return (await proxy.read()).missing

        assert (await eventually_async(missing)).keys() == {first}
        assert await fetch(session, traefik.clients) == other


async def test_mistakes_in_the_setup_are_named(traefik, tmp_path):
    with pytest.raises(ActionError, match="was not written by quorate"):
        await weights_of(traefik, path=traefik.dynamic_file).update({"blue": 100, "green": 0})
    with pytest.raises(ActionError, match="file provider watches"):
        await weights_of(traefik, path=tmp_path / "unwatched.yaml", timeout=2.0).update({"blue": 100, "green": 0})
    with pytest.raises(ActionError, match="API is not available"):
        await weights_of(traefik, api=traefik.clients).read()
    with pytest.raises(ActionError, match="no Traefik metrics"):
        await weights_of(traefik, metrics=f"{traefik.url}/ping").counters(None)
