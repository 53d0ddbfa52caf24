import subprocess
import sys

import pytest
import yaml

from actions.loading import Package, known_kinds, load_kind
from agent.configuration.routing_kinds import PROVIDER_KEY
from agent.configuration.schema import field_docstrings
from tests.unit.agent.configuration.test_model import keys_to_show

KINDS = [(package, kind) for package in Package for kind in known_kinds(package)]
ALL_KINDS = pytest.mark.parametrize(("package", "kind"), KINDS, ids=str)


def test_known_kinds_include_only_classes_that_declare_a_kind() -> None:
    assert set(known_kinds(Package.PROXIES)) >= {"haproxy", "traefik_consul", "traefik_file"}
    assert set(known_kinds(Package.DNS)) >= {"consul", "rfc2136"}
    assert not {"options", "parts", "consul_client", "zone"} & {kind for _, kind in KINDS}


@ALL_KINDS
def test_every_kind_documents_itself_and_each_option(package: Package, kind: str) -> None:
    kind_class = load_kind(package, kind)
    assert (kind_class.kind, kind_class.__module__) == (kind, known_kinds(package)[kind])
    assert kind_class.description
    assert kind_class.options_model.__doc__
    assert kind_class.options_model.model_fields.keys() <= field_docstrings(kind_class.options_model).keys()


@pytest.mark.parametrize(("package", "kind"), [pair for pair in KINDS if pair[0] is not Package.WEIGHTS], ids=str)
def test_example_of_every_kind_has_every_option(package: Package, kind: str) -> None:
    kind_class = load_kind(package, kind)
    (entry,) = yaml.safe_load(kind_class.example)
    ((key, options),) = entry.items()
    assert (key, options.get(PROVIDER_KEY)) == ((kind, None) if package is Package.PROXIES else ("dns", kind))
    assert options.keys() == set(keys_to_show(kind_class.options_model))


@pytest.mark.extended
def test_loading_all_kinds_imports_no_client_library() -> None:
    """Listing their names must not import the kinds themselves either."""
    script = (
        "import sys; from actions.loading import Package, known_kinds, load_kind\n"
        "kinds = [(package, kind) for package in Package for kind in known_kinds(package)]\n"
        "print([name for name in sys.modules if name.startswith(('actions.proxies', 'actions.dns'))])\n"
        "print(len([load_kind(*kind).options_model.model_json_schema() for kind in kinds]) == len(kinds))\n"
        "print(sorted({'aiohttp', 'boto3', 'botocore', 'consul', 'dns', 'psycopg', 'redis', 'pyroute2'} & set(sys.modules)))"
    )
    output = subprocess.run([sys.executable, "-c", script], check=True, capture_output=True, text=True, timeout=240).stdout
    assert output.splitlines() == ["[]", "True", "[]"]
