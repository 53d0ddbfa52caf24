import inspect
import json
import re
from functools import cache
from pathlib import Path
from typing import Any, get_args, get_origin

import pytest
from pydantic import BaseModel, SecretStr, ValidationError

from actions.loading import Package
from actions.loading import known_kinds as known_followers
from actions.vip.options import AwsOptions, CloudVipOptions, ExecVipOptions, HetznerOptions, KeepalivedVipOptions, NetlinkVipOptions
from agent.configuration import model
from agent.configuration.engine_section import postgres_of
from agent.configuration.loader import load
from agent.configuration.model import (
    Api,
    CheckEntry,
    Configuration,
    Defaults,
    EngineSection,
    FollowsLeaderEntry,
    Group,
    Node,
)
from agent.configuration.parsing.document import Document, read_document
from agent.configuration.parsing.error_messages import known_keys
from agent.configuration.schema import field_docstrings
from agent.configuration.section import Section
from agent.configuration.sections.instances import INSTANCES, Login, Postgres
from agent.configuration.sections.traffic import Split
from agent.toolkit.security.tls_options import TlsOptions
from checks.http import HttpOptions
from checks.loading import known_kinds, load_kind

SECTIONS = [value for value in vars(model).values() if inspect.isclass(value) and issubclass(value, Section)]


@pytest.mark.parametrize("section", SECTIONS, ids=lambda section: str(section.__name__))
def test_every_section_and_key_has_a_docstring(section: type[Section]) -> None:
    assert section.__doc__
    package = {FollowsLeaderEntry: Package.PROXIES, Split: Package.WEIGHTS}.get(section)
    documented_elsewhere = set(known_followers(package)) if package else set()  # documented with their own classes
    assert section.model_fields.keys() - documented_elsewhere <= field_docstrings(section).keys()


def test_secrets_do_not_appear_in_repr() -> None:
    assert "hunter2" not in repr(Login(user="a", password=SecretStr("hunter2")))
    assert "hunter2" not in repr(CheckEntry.model_validate({"type": "postgres", "dsn": "password=hunter2"}))


def test_configuration_is_immutable(configuration: Configuration) -> None:
    with pytest.raises(ValidationError, match="frozen"):
        configuration.nodes["pg1"].api = "127.0.0.1:1"  # type: ignore[misc]
    assert Node().api == "127.0.0.1:8480"


# ------------------------------------------------------------------ config/quorate.yaml shows every key

FILE = Path(__file__).parents[4] / "config/quorate.yaml"


@cache
def uncommented() -> Document:
    return read_document(re.sub(r"^( *)#(?=[a-z]|- [a-z])", r"\1", FILE.read_text(), flags=re.MULTILINE), {})


def keys_to_show(model: type[BaseModel]) -> list[str]:
    """Return the keys that the annotated file must show. Only the http check shows all TLS keys; elsewhere `ca` is enough."""
    implied = TlsOptions.model_fields.keys() - {"ca"} if issubclass(model, TlsOptions) and model is not HttpOptions else set()
    return [name for name in model.model_fields if name not in implied]


def paths(model: type[BaseModel], base: tuple[str, ...] = ()) -> list[tuple[str, ...]]:
    """Return the path of every key of the model, with `*` for any name."""
    result: list[tuple[str, ...]] = []
    for name in keys_to_show(model):
        field = model.model_fields[name]
        path = (*base, name)
        result.append(path)
        if get_origin(field.annotation) is dict:
            value = get_args(field.annotation)[1]
            result += paths(value, (*path, "*")) if isinstance(value, type) and issubclass(value, BaseModel) else []
            continue
        item = get_args(field.annotation)[0] if get_origin(field.annotation) is tuple else None
        if isinstance(item, type) and issubclass(item, BaseModel):
            result += paths(item, (*path, "*"))
            continue
        for inner in (field.annotation, *get_args(field.annotation)):
            if isinstance(inner, type) and issubclass(inner, BaseModel):
                result += paths(INSTANCES[name] if inner is EngineSection else inner, path)
    return result


def test_key_paths_cover_the_whole_model() -> None:
    key_paths = paths(Configuration)
    assert ("groups", "*", "postgres", "rewind", "password_file") in key_paths
    assert ("checks", "*", "requires") in key_paths
    assert known_keys(Configuration, ("api", "tls")) == ("cert", "client_ca", "key")


def is_in_the_annotated_file(path: tuple[str, ...]) -> bool:
    pattern = [re.compile("[^ ]+" if step == "*" else re.escape(step)) for step in path]
    candidates = [key_path for key_path in uncommented().locations if len(key_path) == len(path)]
    return any(all(step.fullmatch(str(part)) for step, part in zip(pattern, key_path, strict=True)) for key_path in candidates)


def test_every_key_is_in_the_annotated_file() -> None:
    assert [".".join(path) for path in paths(Configuration) if not is_in_the_annotated_file(path)] == []


@pytest.mark.parametrize("kind", known_kinds())
def test_every_option_of_every_kind_of_check_is_in_the_annotated_file(kind: str) -> None:
    checks = uncommented().values["checks"]
    assert isinstance(checks, dict)
    shown_keys = {key for entry in checks.values() if isinstance(entry, dict) and entry["type"] == kind for key in entry}
    assert set(keys_to_show(load_kind(kind).options_model)) <= shown_keys


VIPS = (NetlinkVipOptions, KeepalivedVipOptions, ExecVipOptions, CloudVipOptions)


@pytest.mark.parametrize("options", VIPS, ids=lambda options: str(options.__name__))
def test_every_option_of_every_kind_of_vip_is_in_the_annotated_file(options: type[BaseModel]) -> None:
    file: Any = uncommented().values
    entries = [item["vip"] for item in file["groups"]["pg-main"]["follows_leader"] if "vip" in item]
    (mode,) = get_args(options.model_fields["mode"].annotation)
    (shown_entry,) = [entry for entry in entries if entry.get("mode") == mode]
    assert set(shown_entry) == set(options.model_fields)
    assert options.model_validate_json(json.dumps(shown_entry), strict=False)


def test_every_option_of_every_cloud_is_in_the_annotated_file() -> None:
    file: Any = uncommented().values
    clouds = [item["vip"]["cloud"] for item in file["groups"]["pg-main"]["follows_leader"] if "cloud" in item.get("vip", ())]
    assert [set(cloud) for cloud in clouds] == [set(HetznerOptions.model_fields), set(AwsOptions.model_fields)]


def test_uncommented_values_in_the_annotated_file_are_the_defaults() -> None:
    configuration = load(FILE, {})
    group = configuration.groups["pg-main"]
    default = Group.model_validate({"engine": "postgres", "members": {"pg1": {}}})
    excluded_keys = {"members", "witnesses", "postgres"}
    assert group.model_dump(exclude=excluded_keys) == default.model_dump(exclude=excluded_keys)
    assert (configuration.defaults, configuration.api, configuration.state_dir) == (Defaults(), Api(), Path("/var/lib/quorate"))
    assert configuration.nodes["pg1"] == Node()
    plain = Postgres(data_dir=Path("/x"), socket_dir=Path("/x"))
    host_specific_keys = {"data_dir", "socket_dir", "bin_dir", "os_user", "port"}
    assert postgres_of(group, "pg1").model_dump(exclude=host_specific_keys) == plain.model_dump(exclude=host_specific_keys)
