from typing import get_args

from agent.configuration.model import EXTERNAL_FAILOVER_ENGINES, EngineName
from agent.engines.rules import ENGINES


def test_every_engine_that_quorate_fails_over_has_rules() -> None:
    assert ENGINES.keys() == set(get_args(EngineName)) - EXTERNAL_FAILOVER_ENGINES
