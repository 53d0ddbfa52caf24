from pathlib import Path

import pytest

from agent.configuration.loader import parse
from agent.configuration.restart_only import RestartNeeded, refuse_restart_only
from agent.toolkit.errors import ConfigurationError

EXAMPLE = Path(__file__).parents[4] / "config/examples/postgres-three-hosts/quorate.yaml"
TEXT = EXAMPLE.read_text()


def test_reloadable_change_is_accepted() -> None:
    refuse_restart_only(parse(TEXT, "f", {}), parse(TEXT + "\ndefaults: {every: 7s}\n", "f", {}))


def test_change_that_needs_a_restart_is_rejected_and_named() -> None:
    changed = TEXT.replace("192.0.2.12:8480", "192.0.2.12:8490")
    assert changed != TEXT
    with pytest.raises(ConfigurationError, match=r"^changing nodes\.pg2\.api requires a restart"):
        refuse_restart_only(parse(TEXT, "f", {}), parse(changed, "f", {}))


@pytest.mark.parametrize(
    ("after", "moves_state"),
    [
        ("coordination: {consul: {url: ['http://192.0.2.1:8500', 'http://192.0.2.4:8500']}}", False),
        ("coordination: {consul: {url: 'https://192.0.2.1:8501', token: a-new-token}}", False),
        ("coordination: {consul: {url: 'http://192.0.2.1:8500', prefix: other}}", True),
        ("coordination: {consul: {url: 'http://192.0.2.4:8500'}}\nstate_dir: /srv/state", True),
        ("coordination: {etcd: {url: 'http://192.0.2.1:8500'}}", True),
        ("coordination: {local: {path: /srv/coordination.sqlite}}", True),
    ],
)
def test_only_the_way_to_the_coordinator_may_change_in_a_reload(after: str, moves_state: bool) -> None:
    old, new = (parse(f"{text}\nnodes: {{a: {{}}}}", "f", {}) for text in ("coordination: {consul: {url: 'http://192.0.2.1:8500'}}", after))
    with pytest.raises(RestartNeeded) as raised:
        refuse_restart_only(old, new)
    assert raised.value.moves_state is moves_state
