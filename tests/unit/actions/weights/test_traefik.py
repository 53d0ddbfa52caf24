import pytest

from actions.base import ActionError
from actions.weights.base import Counters, ProxyState
from actions.weights.traefik import TraefikWeightOptions, TraefikWeights
from tests.polling import eventually_async
from tests.servers.weighted_proxies import ROUTER, answers, browser, fetch, running

pytestmark = [pytest.mark.slow, pytest.mark.extended]


@pytest.fixture
def traefik(sides):
    with running("traefik", sides) as server:
        yield server


def weights_of(traefik, **options):
    return TraefikWeights(TraefikWeightOptions(**{"timeout": 60.0, **traefik.options, **options}))


async def test_weights_are_applied_read_back_and_counted(traefik, sides):
    proxy = weights_of(traefik)
    assert ((await proxy.read()).weights, (await proxy.counters(None)).sides) == ({}, {"blue": Counters(), "green": Counters()})
    await proxy.update({"blue": 95, "green": 5})
    sides["green"].fault = "500"
    sides["green"].every = 2
    assert await answers(traefik.clients, 200) == {"blue": 190, "green": 5, "500": 5}
    assert await proxy.read() == ProxyState({"blue": 95, "green": 5})
    assert (await proxy.counters(None)).sides == {"blue": Counters(190, by_weight=190), "green": Counters(10, 5, by_weight=10)}
    latencies = (await proxy.counters(0.25)).sides["blue"].latencies
    assert (latencies.requests, [bound_s for bound_s, _ in latencies.slower], latencies.slower_than(5.0)) == (190, [0.1, 0.3, 1.2, 5.0], 0)


async def test_sticky_client_leaves_a_side_with_weight_0_which_can_then_be_removed(traefik, sides):
    proxy = weights_of(traefik, sticky=True)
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


async def test_an_outage_is_reported_exactly_when_no_working_router_leads_to_the_split(traefik, sides):
    proxy = weights_of(traefik)
    await proxy.update({"blue": 100, "green": 0})
    ports = {name: side.port for name, side in sides.items()}
    for dynamic, answer in (
        (traefik.services(ports, {}), "404"),
        (traefik.services(ports, {"shop": ROUTER | {"service": "outer"}}, outer={"mirroring": {"service": "shop"}}), "blue"),
        (traefik.services(ports, {"shop": ROUTER | {"middlewares": ["absent"]}}), "404"),
        (traefik.services(ports), "blue"),
        (traefik.services({"green": ports["green"]}), "404"),
    ):
        traefik.change(dynamic)

        async def is_reported(answer=answer):
            return answer in await answers(traefik.clients, 1) and bool((await proxy.read()).outage) == (answer == "404")

        await eventually_async(is_reported, what=dynamic)


async def test_requests_through_a_sides_own_router_are_counted_directly_instead_of_by_weight(traefik, sides):
    direct = ROUTER | {"rule": "PathPrefix(`/blue`)", "service": "blue"}
    traefik.change(traefik.services({name: side.port for name, side in sides.items()}, {"shop": ROUTER, "direct": direct}))
    proxy = weights_of(traefik)
    await proxy.update({"blue": 50, "green": 50})
    await answers(f"{traefik.clients}/blue", 10)
    assert (await proxy.counters(None)).sides["blue"] == Counters(10, by_weight=0)


async def test_traefik_misconfiguration_is_reported_with_its_cause(traefik, tmp_path):
    with pytest.raises(ActionError, match="was not written by quorate"):
        await weights_of(traefik, path=traefik.dynamic_file).update({"blue": 100, "green": 0})
    with pytest.raises(ActionError, match="file provider watches"):
        await weights_of(traefik, path=tmp_path / "unwatched.yaml", timeout=2.0).update({"blue": 100, "green": 0})
    with pytest.raises(ActionError, match="API is not available"):
        await weights_of(traefik, api=traefik.clients).read()
    with pytest.raises(ActionError, match="no Traefik metrics"):
        await weights_of(traefik, metrics=f"{traefik.url}/ping").counters(None)
