from __future__ import annotations

import subprocess
import sys

import pytest
import yaml

from actions.loading import Package, known_kinds, load_kind
from agent.configuration.follower_kinds import PROVIDER_KEY
from agent.configuration.schema import field_docstrings
from tests.unit.agent.configuration.test_model import keys_to_show

KINDS = [(package, kind) for package in Package for kind in known_kinds(package)]
EACH = pytest.mark.parametrize(("package", "kind"), KINDS, ids=str)


def test_kinds_are_the_classes_that_name_themselves() -> None:
    assert set(known_kinds(Package.PROXIES)) >= {"haproxy", "traefik_consul", "traefik_file"}
    assert set(known_kinds(Package.DNS)) >= {"consul", "rfc2136"}
    assert not {"options", "parts", "consul_client", "zone"} & {kind for _, kind in KINDS}


@EACH
def test_a_kind_says_what_it_turns_and_each_of_its_keys(package: Package, kind: str) -> None:
    found = load_kind(package, kind)
    assert (found.kind, found.__module__) == (kind, known_kinds(package)[kind])
    assert found.description
    assert found.options_model.__doc__
    assert found.options_model.model_fields.keys() <= field_docstrings(found.options_model).keys()


@pytest.mark.parametrize(("package", "kind"), [each for each in KINDS if each[0] is not Package.WEIGHTS], ids=str)
def test_its_example_has_every_key(package: Package, kind: str) -> None:
    found = load_kind(package, kind)
    (entry,) = yaml.safe_load(found.example)
    ((key, given),) = entry.items()
    assert (key, given.get(PROVIDER_KEY)) == ((kind, None) if package is Package.PROXIES else ("dns", kind))
    assert given.keys() == set(keys_to_show(found.options_model))


def test_to_judge_all_kinds_no_client_is_loaded() -> None:
    """Listing their names must not import the kinds themselves either."""
    script = (
        "import sys; from actions.loading import Package, known_kinds, load_kind\n"
        "kinds = [(package, kind) for package in Package for kind in known_kinds(package)]\n"
        "print([name for name in sys.modules if name.startswith(('actions.proxies', 'actions.dns'))])\n"
        "print(len([load_kind(*kind).options_model.model_json_schema() for kind in kinds]) == len(kinds))\n"
        "print(sorted({'aiohttp', 'boto3', 'botocore', 'dns', 'psycopg', 'redis', 'pyroute2'} & set(sys.modules)))"
    )
    said = subprocess.run([sys.executable, "-c", script], check=True, capture_output=True, text=True, timeout=240).stdout
    assert said.splitlines() == ["[]", "True", "[]"]
