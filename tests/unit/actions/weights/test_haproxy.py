import asyncio
import contextlib
import csv

import aiohttp
import pytest
import yaml

from actions.base import ActionError
from actions.weights.base import Counters, ProxyState
from actions.weights.haproxy import HAProxyWeightOptions, HAProxyWeights
from tests.lab.installation.debian.manual import manual_script
from tests.polling import eventually_async
from tests.servers.weighted_proxies import WeightedHAProxy, answers, browser, fetch, running

pytestmark = pytest.mark.slow


@pytest.fixture
def haproxy(sides):
    with running("haproxy", sides, is_sticky=True) as server:
        yield server


def weights_of(haproxy, **options):
    return HAProxyWeights(HAProxyWeightOptions(**{"timeout": 60.0, **haproxy.options, **options}))


@pytest.mark.extended
async def test_each_side_gets_its_share_whatever_its_number_of_servers(haproxy, sides):
    proxy = weights_of(haproxy)
    assert await proxy.read() == ProxyState({"blue": 67, "green": 33}, open_requests={"blue": 0, "green": 0})
    await proxy.update({"blue": 95, "green": 5})
    await sides["green"].refuse()
    results = await answers(haproxy.clients, 200)
    assert results["blue"] in range(188, 193)
    assert (await proxy.read()).weights == {"blue": 95, "green": 5}
    assert (await proxy.counters(None)).sides == {"blue": Counters(results["blue"]), "green": Counters(results["503"], results["503"])}


async def test_sticky_client_leaves_a_side_with_weight_0_and_open_requests_finish(haproxy, sides):
    proxy = weights_of(haproxy)
    await proxy.update({"blue": 0, "green": 100})
    async with browser(is_sticky=True) as session:
        assert await fetch(session, haproxy.clients) == "green"
        request = asyncio.create_task(fetch(session, f"{haproxy.clients}/long"))
        await eventually_async(lambda: sides["green"].open)
        await proxy.update({"blue": 100, "green": 0})
        assert (await fetch(session, haproxy.clients), (await proxy.read()).open_requests["green"]) == ("blue", 1)
        sides["green"].release.set()
        assert await request == "green"


@pytest.mark.parametrize("is_killed", [False, True], ids=["reload", "crash"])
async def test_new_process_with_the_manuals_settings_sends_nothing_to_a_side_at_0(sides, is_killed):
    state_file = yaml.safe_load(manual_script("Example with HAProxy", "rollouts.md", "yaml"))["traffic"]["shop"]["haproxy"]["state_file"]
    lines = [line for line in manual_script("Example with HAProxy", "rollouts.md", "text").splitlines(keepends=True) if "state" in line]
    with WeightedHAProxy({name: side.port for name, side in sides.items()}) as haproxy:
        file = haproxy.directory / "state"
        haproxy.backend += "".join(lines).replace(state_file, str(file))
        haproxy.start()
        proxy = weights_of(haproxy, state_file=file)
        for weights in ({"blue": 100, "green": 0}, {"blue": 0, "green": 100}, {"blue": 90, "green": 10}):
            await proxy.update(weights)
            if is_killed:
                haproxy.kill()
                haproxy.start()
            else:
                haproxy.reload()
            assert set(await answers(haproxy.clients, 30)) == {side for side, weight in weights.items() if weight}
            assert (await proxy.read()).weights == weights


@pytest.mark.parametrize("text", ["global\n", f"1\n3 other 1 b1 127.0.0.1{' 0' * 20}\n"], ids=["another file", "another backend"])
async def test_weights_are_applied_although_the_state_file_may_not_be_replaced(haproxy, tmp_path, text):
    file = tmp_path / "state"
    file.write_text(text)
    proxy = weights_of(haproxy, state_file=file)
    with pytest.raises(ActionError, match="Configure a"):
        await proxy.update({"blue": 100, "green": 0})
    assert ((await proxy.read()).weights, file.read_text()) == ({"blue": 100, "green": 0}, text)


def states(haproxy):
    rows = csv.DictReader(haproxy.run_command("show stat app 4 -1").strip().splitlines())
    return [row["status"] for row in rows]


async def test_server_drained_by_an_operator_stays_drained_until_set_to_ready(haproxy):
    haproxy.run_command("set server app/b2 state drain")
    await weights_of(haproxy).update({"blue": 0, "green": 100})
    assert states(haproxy) == ["MAINT", "MAINT", "no check"]
    await weights_of(haproxy).update({"blue": 50, "green": 50})
    assert states(haproxy) == ["no check", "DRAIN", "no check"]
    assert (await answers(haproxy.clients, 100))["blue"] in range(48, 53)

    await weights_of(haproxy).update({"blue": 0, "green": 100})
    haproxy.run_command("set server app/b2 state ready")
    await weights_of(haproxy).update({"blue": 0, "green": 100})
    await weights_of(haproxy).update({"blue": 100, "green": 0})
    assert states(haproxy) == ["no check", "no check", "MAINT"]


async def test_side_whose_only_server_is_drained_is_reported_missing(haproxy):
    proxy = weights_of(haproxy)
    await proxy.update({"blue": 50, "green": 50})
    haproxy.run_command("set server app/g1 state drain")
    state = await proxy.read()
    assert (state.weights, set(state.missing)) == ({"blue": 100, "green": 0}, {"green"})


@pytest.mark.parametrize(("fault", "errors", "client_errors"), [("404", 0, 10), ("breaks", 10, 0)])
async def test_failures_without_a_5xx_are_counted(haproxy, sides, fault, errors, client_errors):
    proxy = weights_of(haproxy)
    await proxy.update({"blue": 0, "green": 100})
    sides["green"].fault = fault
    await answers(haproxy.clients, 10)
    assert (await proxy.counters(None)).sides["green"] == Counters(10, errors, client_errors=client_errors)


@pytest.mark.parametrize(("fault", "path"), [("drops", ""), ("hangs", "impatient"), ("stalls", "impatient")])
async def test_each_failed_request_is_counted_once(haproxy, sides, fault, path):
    proxy = weights_of(haproxy)
    await proxy.update({"blue": 0, "green": 100})
    sides["green"].fault = fault
    for count in (5, 10):
        await asyncio.gather(*(answers(f"{haproxy.clients}/{path}", 1) for _ in range(5)))
        await eventually_async(lambda: is_idle(proxy))
        assert (await proxy.counters(None)).sides["green"] == Counters(count, count)


async def test_request_that_is_dropped_on_a_reused_connection_is_counted(haproxy, sides):
    """HAProxy closes the client's connection without a response. A client does not repeat a POST."""
    proxy = weights_of(haproxy)
    await proxy.update({"blue": 0, "green": 100})
    sides["green"].fault = "drops"
    sides["green"].every = 2
    async with browser() as session:
        for _ in range(10):
            with contextlib.suppress(aiohttp.ClientError):
                await (await session.post(haproxy.clients)).read()
    await eventually_async(lambda: is_idle(proxy))
    assert (await proxy.counters(None)).sides["green"] == Counters(10, 5)


async def test_websocket_that_ends_is_no_error(haproxy):
    proxy = weights_of(haproxy)
    await proxy.update({"blue": 0, "green": 100})
    async with browser() as session, session.ws_connect(f"{haproxy.clients}/ws"):
        assert (await proxy.counters(None)).sides["green"] == Counters(1)
    await eventually_async(lambda: is_idle(proxy))
    assert (await proxy.counters(None)).sides["green"] == Counters(1)


async def is_idle(proxy):
    return not any((await proxy.read()).open_requests.values())


async def test_haproxy_misconfiguration_is_reported_with_its_cause(haproxy):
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
