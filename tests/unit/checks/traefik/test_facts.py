import pytest
from pydantic import TypeAdapter, ValidationError

from checks.traefik.facts import LoadBalancer, Overview, Router, Service, State, entries_named

SERVICE = TypeAdapter(Service)
URLS = '{"url": "http://192.0.2.1"}, {"url": "http://192.0.2.2"}'


def service(extra_json: str) -> Service:
    return SERVICE.validate_json(f'{{"name": "web@file", "status": "enabled", "type": "x"{extra_json}}}')


def test_service_counts_its_servers_and_lists_those_that_are_down() -> None:
    parsed = service(
        f', "loadBalancer": {{"servers": [{URLS}], "healthCheck": {{"path": "/"}}}},'
        '"serverStatus": {"http://192.0.2.1": "UP", "http://192.0.2.2": "DOWN"}'
    )
    assert (parsed.servers, parsed.down, parsed.is_checked) == (2, ("http://192.0.2.2",), True)


def test_servers_without_a_health_check_are_assumed_to_be_up() -> None:
    parsed = service(f', "loadBalancer": {{"servers": [{URLS}]}}')
    assert (parsed.servers, parsed.down, parsed.is_checked) == (2, (), False)
    assert service(', "loadBalancer": {}').servers == 0


def test_weighted_service_has_no_servers_of_its_own() -> None:
    assert service(', "weighted": {"services": []}').servers is None


def test_unknown_state_is_rejected() -> None:
    with pytest.raises(ValidationError):
        SERVICE.validate_json('{"name": "a", "status": "odd"}')


def test_errors_and_warnings_are_summed_over_all_sections() -> None:
    overview = TypeAdapter(Overview).validate_json(
        '{"http": {"routers": {"total": 3, "warnings": 1, "errors": 2}}, "tcp": {"services": {"total": 1, "errors": 1}}, "providers": []}'
    )
    assert (overview.errors, overview.warnings, overview.http.routers.total) == (3, 1, 3)


def test_name_without_a_provider_matches_every_provider() -> None:
    entries = (Router("web@file", State.ENABLED), Router("web@consul", State.ENABLED), Router("web2@file", State.ENABLED))
    assert [entry.name for entry in entries_named(entries, "web")] == ["web@file", "web@consul"]
    assert [entry.name for entry in entries_named(entries, "web@consul")] == ["web@consul"]
    assert entries_named(entries, "we") == ()
    assert LoadBalancer().health_check is None
