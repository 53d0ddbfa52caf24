from __future__ import annotations

from typing import get_args

from agent.configuration.model import EXTERNAL_FAILOVER_ENGINES, EngineName
from agent.engines.rules import ENGINES


def test_each_kind_of_service_that_a_file_may_name_has_its_rules() -> None:
    assert ENGINES.keys() == set(get_args(EngineName)) - EXTERNAL_FAILOVER_ENGINES
