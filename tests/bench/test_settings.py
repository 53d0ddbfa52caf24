"""What the peers read is what the row says, and kept runs come back whole. Starts nothing."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from agent.configuration.model import Defaults, Lease
from tests.bench import keepalived, patroni, repmgr, results
from tests.bench.contenders import (
    CONTENDERS,
    CheckSettings,
    KeepalivedSettings,
    PatroniSettings,
    Product,
    QuorateSettings,
    RepmgrSettings,
    SentinelSettings,
    quorate_beside,
)
from tests.bench.faults import HEADINGS, Fault
from tests.bench.lab_driver import scenario_of
from tests.bench.parts import parts_of
from tests.bench.scene import with_settings
from tests.bench.services import PROXY_PAIR, REDIS
from tests.bench.test_table import RUN
from tests.install import needs
from tests.lab.engines.sentinel import configuration
from tests.lab.network import Host
from tests.lab.servers.consul.consul import ServerPlan

HOST = cast("Host", SimpleNamespace(name="h2", address="192.0.2.12"))
SETTINGS_OF = {
    Product.QUORATE: QuorateSettings,
    Product.PATRONI: PatroniSettings,
    Product.REPMGR: RepmgrSettings,
    Product.SENTINEL: SentinelSettings,
    Product.KEEPALIVED: KeepalivedSettings,
}


@pytest.mark.parametrize("name", CONTENDERS)
def test_a_contender_has_the_settings_of_its_product(name: str) -> None:
    assert isinstance(CONTENDERS[name].settings, SETTINGS_OF[CONTENDERS[name].product])
    assert CONTENDERS[name].name == name


@pytest.mark.parametrize("name", CONTENDERS)
def test_a_contender_is_comparable_with_quorate(name: str) -> None:
    contender = CONTENDERS[name]
    assert quorate_beside(contender).consul == contender.consul
    assert set(parts_of(contender)) <= set(needs.PARTS)


def test_quorates_default_rows_have_the_products_defaults() -> None:
    settings = QuorateSettings()
    lease = Lease()
    assert (settings.ttl_ms, settings.renew_ms, settings.fence_budget_ms) == (
        lease.ttl * 1000,
        lease.renew * 1000,
        lease.fence_budget * 1000,
    )
    check = CheckSettings()
    defaults = Defaults()
    assert (check.every_ms, check.timeout_ms, check.fall) == (defaults.every * 1000, defaults.timeout * 1000, defaults.fall)


def test_the_default_rows_change_no_timing_of_consul() -> None:
    plan = with_settings(ServerPlan("h1", Path("/x"), Path("/consul"), cleans_up=False), CONTENDERS["patroni-defaults"].consul)
    tree = cast("Any", plan.configuration())
    assert tree["performance"]["raft_multiplier"] == 5
    assert not {"autopilot", "gossip_lan"} & set(tree)


def test_a_pair_has_one_address_and_a_witness() -> None:
    pair = scenario_of(PROXY_PAIR, {})
    three = scenario_of(REDIS, {})
    assert (pair.members, pair.witnesses, pair.through) == (("h1", "h2"), ("h3",), "vip")
    assert (three.members, three.witnesses, three.through) == (("h1", "h2", "h3"), (), "leader")


def test_every_fault_has_its_column() -> None:
    assert set(HEADINGS) == set(Fault)


@pytest.mark.parametrize("contender", [each for each in CONTENDERS.values() if each.product is Product.PATRONI], ids=lambda each: each.name)
def test_patroni_keeps_its_own_rule_of_times(contender: Any) -> None:
    """Patroni silently changes what breaks it: ttl >= 20 and loop_wait + 2 * retry_timeout <= ttl."""
    settings = contender.settings
    assert settings.ttl_s >= 20
    assert settings.loop_wait_s + 2 * settings.retry_timeout_s <= settings.ttl_s


def test_patroni_reads_what_the_row_says() -> None:
    settings = PatroniSettings(20, 1, 3, 0, ("serfHealth",))
    tree = cast("Any", patroni.configuration(HOST, settings, Path("/x/data"), Path("/pg"), is_sync=True))
    dynamic = tree["bootstrap"]["dcs"]
    assert dynamic["synchronous_mode"] is True
    assert (dynamic["ttl"], dynamic["loop_wait"], dynamic["retry_timeout"], dynamic["primary_start_timeout"]) == (20, 1, 3, 0)
    assert tree["consul"] == {"host": "192.0.2.12:8500", "checks": ["serfHealth"]}
    assert tree["postgresql"]["listen"] == "192.0.2.12:5432"
    assert "listen_addresses" not in dynamic["postgresql"]["parameters"], "Patroni sets it"


def test_repmgr_reads_what_the_row_says() -> None:
    text = repmgr.configuration(HOST, RepmgrSettings(1, 2, 3), Path("/x/data"), Path("/pg"))
    lines = dict(line.split("=", 1) for line in text.splitlines())
    assert lines["monitor_interval_secs"] == "'1'"
    assert lines["reconnect_attempts"] == "'2'"
    assert lines["reconnect_interval"] == "'3'"
    assert lines["node_id"] == "'12'"
    assert lines["failover"] == "'automatic'"


def test_sentinel_reads_what_the_row_says() -> None:
    lines = configuration("192.0.2.11", 1000, Path("/x")).splitlines()
    assert "sentinel monitor mymaster 192.0.2.11 6379 2" in lines
    assert "sentinel down-after-milliseconds mymaster 1000" in lines


def test_keepalived_reads_what_the_row_says() -> None:
    first, second = (keepalived.configuration(KeepalivedSettings(0.1), first=first).split("\n") for first in (True, False))
    assert "    advert_int 0.1" in first
    assert "    interval 1" in first
    assert "    version 3" in first, "version 2 would round to a whole second"
    assert set(first) - set(second) == {"    state MASTER", "    priority 101"}


def test_a_kept_run_comes_back_whole(tmp_path: Path) -> None:
    results.keep(tmp_path, RUN)
    results.keep(tmp_path, RUN)
    assert results.kept(tmp_path) == [RUN, RUN]


def test_a_line_cut_short_is_no_run(tmp_path: Path) -> None:
    results.keep(tmp_path, RUN)
    with (tmp_path / results.FILE).open("a", encoding="utf-8") as file:
        file.write('{"contender": "quo')
    assert results.kept(tmp_path) == [RUN]


def test_a_new_folder_holds_nothing(tmp_path: Path) -> None:
    assert results.kept(tmp_path / "none") == []
