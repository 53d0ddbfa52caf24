import pytest

from agent.decision.situation import Situation
from agent.toolkit.codec import dumps, loads


@pytest.mark.parametrize("situation", Situation, ids=str)
def test_situation_is_serialised_as_its_name_and_has_a_description(situation: Situation) -> None:
    assert dumps(situation) == f'"{situation}"'.encode()
    assert loads(Situation, dumps(situation)) is situation
    assert situation.sentence
    assert not situation.sentence.endswith(".")
