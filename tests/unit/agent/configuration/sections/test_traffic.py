import pytest

from agent.configuration.loader import parse
from agent.toolkit.errors import ConfigurationError

FILE = """\
coordination: {local: {path: /c}}
nodes: {n1: {}}
checks:
  blue: {type: tcp, address: "127.0.0.1:1"}
  green: {type: tcp, address: "127.0.0.1:2"}
traffic:
  shop:
    sides: {blue: {needs: [blue]}, green: {needs: [green]}}
"""
HAPROXY = "haproxy: {socket: /s, backend: shop, servers: {blue: [b], green: [g]}}"
TRAEFIK = "traefik_file: {path: /t.yaml, service: shop, services: {blue: b, green: g}}"
NGINX = "nginx: {path: /n, upstream: shop, servers: {blue: 'b:80', green: 'g:80'}}"


def split(*lines, file=FILE):
    return parse(file + "".join(f"    {line}\n" for line in lines), "f", {}).traffic["shop"]


def test_percentages_are_read_in_their_usual_spellings():
    rollout = split(TRAEFIK, "rollout: {steps: [5%, '25', 100 %], more_errors: 0.5%, more_slow: 10 %}").rollout
    assert (rollout.steps, rollout.more_errors, rollout.more_slow) == ((5, 25, 100), 0.005, 0.1)


def test_latency_is_compared_only_if_slow_requests_can_be_counted():
    counts = "counts: {prometheus: 'http://p', requests: 'r{side}{window}', errors: 'e{side}{window}', slow: 's{side}{window}'}"
    cases = ((TRAEFIK,), (HAPROXY,), (NGINX, "counts: none"), (NGINX, counts))
    assert [split(*lines).compares_latency for lines in cases] == [True, False, False, True]


@pytest.mark.parametrize(
    ("lines", "key"),
    [
        ((), ""),
        ((HAPROXY, TRAEFIK), ""),
        ((NGINX,), ""),
        ((HAPROXY, "on: [n2]"), ".on[0]"),
        ((HAPROXY, "on: []"), ".on"),
        ((HAPROXY, "start: red"), ".start"),
        ((HAPROXY.replace("green:", "gren:"),), ".haproxy.servers"),
        ((HAPROXY.replace("[g]", "[b]"),), ".haproxy.servers"),
        ((HAPROXY.replace("shop", "'shop; shutdown'"),), ".haproxy.backend"),
        ((TRAEFIK.replace("blue: b", "blue: shop"),), ".traefik_file.services"),
        ((NGINX.replace("b:80", "b:80; }"), "counts: none"), ".nginx.servers.blue"),
        ((HAPROXY, "rollout: {steps: [5, 50]}"), ".rollout.steps"),
        ((HAPROXY, "rollout: {steps: [0, 100]}"), ".rollout.steps"),
        ((HAPROXY, "rollout: {more_errors: 0.01}"), ".rollout.more_errors"),
        ((HAPROXY, "rollout: {more_errors: 1}"), ".rollout.more_errors"),
        ((HAPROXY, "rollout: {hold: 2h}"), ".rollout"),
        ((HAPROXY, "rollout: {slow: 300ms}"), ".rollout.slow"),
        ((NGINX, "counts: {prometheus: 'http://p', requests: up, errors: 'e{side}{window}'}"), ".counts.requests"),
        ((HAPROXY, "balance: {by: health}", "start: blue"), ".start"),
    ],
)
def test_invalid_traffic_split_gives_one_error_at_its_key(lines, key):
    with pytest.raises(ConfigurationError) as raised:
        split(*lines)
    assert [problem.split(": ")[1] for problem in raised.value.problems] == [f"traffic.shop{key}"], raised.value.problems


def test_unknown_check_of_a_side_and_balancing_by_nodes_without_cloudspaces_are_rejected():
    with pytest.raises(ConfigurationError, match=r"sides.green.needs\[0\]: unknown check gren"):
        split(HAPROXY, file=FILE.replace("[green]", "[gren]"))
    with pytest.raises(ConfigurationError, match=r"sides.blue.needs: .* cloudspace"):
        split(HAPROXY, "balance: {by: nodes}")


def test_two_splits_cannot_share_a_file():
    with pytest.raises(ConfigurationError, match=r"other.traefik_file: the split shop also controls /t.yaml"):
        split(TRAEFIK, file=FILE + f"    {TRAEFIK}\n  other:\n" + FILE.splitlines(keepends=True)[-1])
