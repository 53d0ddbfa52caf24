import json
import re
from functools import partial

import pytest

from agent.setup import consul_server
from agent.toolkit.errors import UsageError

HOSTS = {f"pg{number}": f"192.0.2.{number}" for number in range(1, 9)}
consul_configuration = partial(consul_server.consul_configuration, has_tls=True)


def first_hosts(count: int) -> dict[str, str]:
    return dict([*HOSTS.items()][:count])


@pytest.mark.parametrize(("hosts", "servers"), [(3, 3), (4, 3), (5, 5), (6, 5), (8, 5)])
def test_every_host_is_a_server_and_a_majority_forms_the_cluster(hosts: int, servers: int) -> None:
    text = consul_configuration(first_hosts(hosts))
    assert f"bootstrap_expect = {servers}\n" in text
    joined = re.search(r"^retry_join\s*= (.*)$", text, re.MULTILINE)
    assert joined is not None
    assert json.loads(joined[1]) == [*HOSTS.values()][:hosts]
    assert f"^({'|'.join(first_hosts(hosts).values())})" in text


def test_replacing_an_address_in_the_text_gives_the_file_for_the_new_host() -> None:
    replaced = consul_configuration(first_hosts(3)).replace("192.0.2.2", "192.0.2.22")
    assert replaced == consul_configuration(first_hosts(3) | {"pg2": "192.0.2.22"})


@pytest.mark.parametrize(
    ("hosts", "sentence"),
    [(first_hosts(2), "three hosts"), ({**first_hosts(2), "pg3": "pg3.example.com"}, "pg3 has the host name pg3.example.com")],
)
def test_too_few_hosts_or_a_host_name_is_rejected(hosts: dict[str, str], sentence: str) -> None:
    with pytest.raises(UsageError, match=sentence):
        consul_configuration(hosts)
