from __future__ import annotations

import json
from collections.abc import Mapping

import pytest

from actions.endpoint import Leader
from actions.proxies.consul_service import ConsulServiceEndpoint, ConsulServiceOptions, ServiceInstance, _parse_instance
from actions.proxies.parts import UpdateMark
from tests.contract.proxy_scenes import DNS_PORT, ConsulScene
from tests.servers.consul_dns import instances
from tests.servers.named_backend import name_behind

LEADER = Leader("pg-main", 7, "pg1", "192.0.2.11", 5432)
RAW = {
    "Node": "quorate-db",
    "ServiceAddress": "192.0.2.11",
    "ServicePort": 5432,
    "ServiceTags": ["primary"],
    "ServiceMeta": {"group": "pg-main", "epoch": "7", "node": "pg1"},
    "ModifyIndex": 12,
}


def endpoint(**more: object) -> ConsulServiceEndpoint:
    return ConsulServiceEndpoint(ConsulServiceOptions.model_validate({"name": "db", **more}))


def test_what_stands_in_the_catalogue_is_read() -> None:
    assert _parse_instance(RAW) == ServiceInstance(12, "192.0.2.11:5432", ("primary",), UpdateMark("pg-main", 7, "pg1"))
    assert _parse_instance({**RAW, "ServiceMeta": None, "ServiceTags": None}) == ServiceInstance(12, "192.0.2.11:5432")
    assert _parse_instance({**RAW, "ServiceMeta": {"epoch": "many"}}).mark is None


@pytest.mark.parametrize(
    "other", [{"ServicePort": 1}, {"ServiceTags": []}, {"ServiceMeta": {"group": "pg-main", "epoch": "6", "node": "pg1"}}]
)
def test_it_is_right_only_when_all_of_it_is(other: dict[str, object]) -> None:
    assert endpoint()._is_current(_parse_instance(RAW), LEADER)
    assert not endpoint()._is_current(_parse_instance({**RAW, **other}), LEADER)


def test_it_is_written_over_the_reading_it_rests_on() -> None:
    node, service = endpoint(port=6432)._registration(LEADER, 12)
    assert node["Node"]["Node"]["Node"] == service["Service"]["Node"] == "quorate-db"
    written = service["Service"]["Service"]
    assert (service["Service"]["Verb"], written["ModifyIndex"], written["Port"], written["Tags"]) == ("cas", 12, 6432, ["primary"])
    assert written["Meta"] == {"group": "pg-main", "epoch": "7", "node": "pg1"}


# ------------------------------------------------------------------ harness for tests/contract


class ConsulServiceScene(ConsulScene):
    """Clients find the leader through Consul's DNS."""

    turned_by = ConsulServiceEndpoint

    def options(self) -> Mapping[str, object]:
        return {**super().options(), "name": "pg-main"}

    def reached(self) -> str | None:
        names = ("pg-main.service.consul", "primary.pg-main.service.consul")
        found = [instances(self.consul.plan.address, DNS_PORT, name) for name in names]
        return name_behind(*found[0][0]) if found[0] == found[1] and len(found[0]) == 1 else None

    def is_served(self) -> bool:
        return len(instances(self.consul.plan.address, DNS_PORT, "pg-main.service.consul")) == 1

    def spoil(self) -> None:
        self.consul.ask("/v1/catalog/deregister", "PUT", json.dumps({"Node": "quorate-pg-main", "ServiceID": "pg-main"}))

    def restart(self) -> None:
        self.consul.kill()
        self.start_consul()
