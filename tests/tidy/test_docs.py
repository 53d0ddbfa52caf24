"""The manual's links resolve, it names no missing page, and its reference tables are complete."""

import re
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path, PurePosixPath

import pytest

from agent.configuration.model import Configuration
from agent.configuration.parsing import validation
from agent.configuration.parsing.document import read_document
from agent.decision.event_kind import EventKind
from checks.base import AnyCheck, Level, RunLog, Status
from checks.findings import Cause
from checks.measuring import measure
from tests.tidy import code
from tests.tidy.generate import check_types

PAGES = tuple(path for path in code.files() if path.endswith(".md"))
LINK = re.compile(r"\]\(([^()\s]+)\)|<img src=\"([^\"]+)\"")
PAGE_NAME = re.compile(r"(?<![\w./-])[\w./-]*\w\.md\b")
ROUTE = re.compile(r'"(GET|POST)", "(/[^"]*)"')
API = "docs/api.md"
INTERNAL_ROUTES = {"/static/{name}", "/api/v1/page/{view}", "/api/v1/peers/{group}/promise", "/api/v1/peers/{group}/connections"}
"""Routes that are not part of the public API."""


def anchors(text: str) -> set[str]:
    """Return the anchors of a page's headings."""
    prose = re.sub(r"^```.*?^```", "", text, flags=re.DOTALL | re.MULTILINE)
    names: set[str] = set()
    for heading in re.findall(r"^#+ (.+)$", prose, re.MULTILINE):
        name = re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")
        names.add(name if name not in names else f"{name}-1")
    return names


def resolve_link(page: str, target: str) -> str:
    """Return the path of the file to which a link on the page points."""
    parts: list[str] = []
    for part in (PurePosixPath(page).parent / target).parts if target else PurePosixPath(page).parts:
        parts = parts[:-1] if part == ".." else [*parts, part]
    return "/".join(parts)


def dead_links(page: str) -> Iterator[str]:
    for target in (first or second for first, second in LINK.findall(code.text_of(page))):
        if "://" in target:
            continue
        path, _, anchor = target.partition("#")
        destination = resolve_link(page, path)
        if not (code.ROOT / destination).exists():
            yield f"{page}: {target}: there is no {destination}"
        elif anchor and anchor not in anchors(code.text_of(destination)):
            yield f"{page}: {target}: {destination} has no such heading"


@pytest.mark.parametrize("page", PAGES)
def test_page_has_no_dead_links(page: str) -> None:
    code.assert_no_problems(dead_links(page))


def test_the_runbook_has_a_heading_for_every_alert() -> None:
    referenced = set(re.findall(r"alerts/README\.md#([\w-]+)", code.text_of("alerts/quorate.rules.yml")))
    assert referenced
    assert not referenced - anchors(code.text_of("alerts/README.md"))


def test_no_file_refers_to_a_missing_page() -> None:
    names = {PurePosixPath(page).name for page in PAGES}
    code.assert_no_problems(
        f"{path}: {page_name} is not part of the repository"
        for path in code.files()
        if path.endswith((".md", ".py", ".yaml", ".yml", ".toml", ".service", ".target", ".hcl")) and path != "tests/tidy/test_docs.py"
        for page_name in set(PAGE_NAME.findall(code.text_of(path)))
        if PurePosixPath(page_name).name not in names
    )


def test_the_site_navigation_lists_every_page() -> None:
    assert {page for page in PAGES if page.startswith("docs/")} - set(PAGE_NAME.findall(code.text_of("mkdocs.yml"))) == set()


def test_every_event_is_documented() -> None:
    page = code.text_of("docs/logging.md")
    code.assert_no_problems(f"docs/logging.md lacks {event.value}" for event in EventKind if f"`{event.value}`" not in page)


def test_every_public_route_is_documented() -> None:
    page = code.text_of(API)
    routes = [f"`{method} {path}`" for method, path in ROUTE.findall(code.text_of("agent/web/server.py")) if path not in INTERNAL_ROUTES]
    assert routes
    code.assert_no_problems(f"{API} lacks {route}" for route in routes if route not in page)


def test_configuration_examples_have_no_mistake_but_omitted_keys() -> None:
    problems = []
    for page in PAGES:
        for example in re.findall(r"```yaml\n(\w.*?)```", code.text_of(page), re.DOTALL):
            document = read_document(example, {})
            if document.values.keys() <= Configuration.model_fields.keys():
                found = validation.validate(Configuration, document.values, validation.Section(document.locations)).problems
                problems += (f"{page}: {problem}" for problem in found if problem.path in document.locations)
    code.assert_no_problems(problems)


async def test_plugin_example_in_the_manual_works(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    page = code.text_of("docs/plugins.md")
    (example,) = re.findall(r"```python\n(.*?)```", page, re.DOTALL)
    ((module, name),) = re.findall(r'^spool = "(\w+):(\w+)"$', page, re.MULTILINE)
    (tmp_path / f"{module}.py").write_text(example)
    monkeypatch.syspath_prepend(tmp_path)
    kind: type[AnyCheck] = getattr(import_module(module), name)
    (tmp_path / "spool").mkdir()
    (tmp_path / "spool" / "job").touch()
    for max_files, expected in ((4, (Status.HEALTHY, (), 0.75)), (0, (Status.UNHEALTHY, ("spool_full",), 0.0))):
        check = kind(Level.LIVENESS, kind.options_model.model_validate({"directory": str(tmp_path / "spool"), "max_files": max_files}))
        result = await check.probe(1.0, RunLog())
        values = {sample.metric: sample.value for sample in measure(kind, result.facts).samples}
        assert (result.status, result.causes, values.pop("quorate_headroom_ratio")) == expected
        assert values == {"quorate_spool_waiting_files": 1}


def test_the_reference_lists_the_causes_that_each_check_type_reports() -> None:
    sections = dict(re.findall(r"^## ([^\n]+)\n(.*?)(?=^## |\Z)", code.text_of("docs/check-types.md"), re.DOTALL | re.MULTILINE))

    def listed(section: str) -> set[str]:
        return set(re.findall(r"`(\w+)`", sections[section])) & set(Cause)

    def reported(*prefixes: str) -> set[str]:
        source = "".join(code.text_of(path) for path in code.files() if path.startswith(prefixes))
        return {name.lower() for name in re.findall(r"\bCause\.([A-Z_]+)", source)}

    common = listed("Causes of a failed probe")
    assert common == reported("checks/network.py", "checks/tls_trust.py") | {Cause.PERMISSION_DENIED}
    for kind in check_types():
        shared = ["checks/crash_loop.py"] if kind.kind in ("docker", "systemd") else []
        own = reported(f"checks/{kind.kind}.py", f"checks/{kind.kind}/", f"checks/{kind.kind}_", *shared)
        assert listed(kind.kind) - common == own - common, kind.kind
    assert set().union(*map(listed, sections)) == set(Cause)


def test_anchors_and_relative_links_are_resolved() -> None:
    assert anchors("# One `two`, three\n```\n# no heading\n```\n") == {"one-two-three"}
    assert resolve_link("docs/a.md", "../alerts/README.md") == "alerts/README.md"
