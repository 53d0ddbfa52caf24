import json
from collections.abc import Mapping

import pytest

from actions.endpoint import Leader
from actions.proxies.common import UpdateMark
from actions.proxies.consul_service import ConsulServiceEndpoint, ConsulServiceOptions, ServiceInstance, _parse_instance
from tests.contract.proxy_harness import DNS_PORT, ConsulHarness
from tests.servers.consul_dns import instances
from tests.servers.named_backend import name_behind

LEADER = Leader("pg-main", 7, "pg1", "192.0.2.11", 5432)
CATALOG_ENTRY = {
    "Node": "quorate-db",
    "ServiceAddress": "192.0.2.11",
    "ServicePort": 5432,
    "ServiceTags": ["primary"],
    "ServiceMeta": {"group": "pg-main", "epoch": "7", "node": "pg1"},
    "ModifyIndex": 12,
}


def endpoint(**overrides: object) -> ConsulServiceEndpoint:
    return ConsulServiceEndpoint(ConsulServiceOptions.model_validate({"name": "db", **overrides}))


def test_catalog_entry_is_parsed() -> None:
    assert _parse_instance(CATALOG_ENTRY) == ServiceInstance(12, "192.0.2.11:5432", ("primary",), UpdateMark("pg-main", 7, "pg1"))
    assert _parse_instance({**CATALOG_ENTRY, "ServiceMeta": None, "ServiceTags": None}) == ServiceInstance(12, "192.0.2.11:5432")
    assert _parse_instance({**CATALOG_ENTRY, "ServiceMeta": {"epoch": "many"}}).mark is None


@pytest.mark.parametrize(
    "changes", [{"ServicePort": 1}, {"ServiceTags": []}, {"ServiceMeta": {"group": "pg-main", "epoch": "6", "node": "pg1"}}]
)
def test_instance_is_current_only_if_port_tags_and_epoch_all_match(changes: dict[str, object]) -> None:
    assert endpoint()._is_current(_parse_instance(CATALOG_ENTRY), LEADER)
    assert not endpoint()._is_current(_parse_instance({**CATALOG_ENTRY, **changes}), LEADER)


def test_registration_uses_cas_on_the_index_that_was_read() -> None:
    node, service = endpoint(port=6432)._registration(LEADER, 12)
    assert node["Node"]["Node"]["Node"] == service["Service"]["Node"] == "quorate-db"
    written = service["Service"]["Service"]
    assert (service["Service"]["Verb"], written["ModifyIndex"], written["Port"], written["Tags"]) == ("cas", 12, 6432, ["primary"])
    assert written["Meta"] == {"group": "pg-main", "epoch": "7", "node": "pg1"}


# ------------------------------------------------------------------ harness for tests/contract


class ConsulServiceHarness(ConsulHarness):
    """Clients find the leader through Consul's DNS."""

    endpoint_type = ConsulServiceEndpoint

    def options(self) -> Mapping[str, object]:
        return {**super().options(), "name": "pg-main"}

    def reached_node(self) -> str | None:
        names = ("pg-main.service.consul", "primary.pg-main.service.consul")
        answers = [instances(self.consul.plan.address, DNS_PORT, name) for name in names]
        return name_behind(*answers[0][0]) if answers[0] == answers[1] and len(answers[0]) == 1 else None

    def is_serving(self) -> bool:
        return len(instances(self.consul.plan.address, DNS_PORT, "pg-main.service.consul")) == 1

    def tamper(self) -> None:
        self.consul.request("/v1/catalog/deregister", "PUT", json.dumps({"Node": "quorate-pg-main", "ServiceID": "pg-main"}))

    def restart(self) -> None:
        self.consul.kill()
        self.start_consul()
