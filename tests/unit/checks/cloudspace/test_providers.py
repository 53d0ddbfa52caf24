from pathlib import Path

import checks.cloudspace.providers
from checks.cloudspace.providers import provider_options


def test_every_provider_module_is_named_after_its_type() -> None:
    directory = Path(checks.cloudspace.providers.__file__).parent
    names = [path.stem.removeprefix("provider_") for path in sorted(directory.glob("provider_*.py"))]
    assert [options.model_json_schema()["properties"]["type"]["const"] for options in provider_options()] == names
    assert "kubernetes" in names
