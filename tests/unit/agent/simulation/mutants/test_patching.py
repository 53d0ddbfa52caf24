from __future__ import annotations

import pytest

from agent.decision import lease
from agent.decision.lease import Terms
from agent.group.commands import lease as lease_writer
from agent.simulation.mutants import patching


def test_a_part_of_a_class_is_put_back_whatever_happens() -> None:
    whole = Terms(5.0, 0.5).takeover_wait_s
    with patching.member(Terms, "takeover_wait_s", property(lambda _: 1.0)):
        assert Terms(5.0, 0.5).takeover_wait_s == 1.0
    with pytest.raises(ZeroDivisionError), patching.member(Terms, "takeover_wait_s", property(lambda _: 1.0)):
        raise ZeroDivisionError
    assert Terms(5.0, 0.5).takeover_wait_s == whole


def test_a_function_is_another_wherever_one_of_ours_knows_it() -> None:
    real = lease.renewal
    names = [name for name, value in vars(lease_writer).items() if value is real]
    with patching.everywhere(real, abs):
        assert lease.renewal is abs
        assert all(vars(lease_writer)[name] is abs for name in names)
    assert lease.renewal is real
    assert all(vars(lease_writer)[name] is real for name in names)


def test_what_nobody_knows_cannot_be_bent() -> None:
    with pytest.raises(ValueError, match="in no module"), patching.everywhere(object(), abs):
        """Never reached."""


def test_two_at_once() -> None:
    real = Terms(5.0, 0.5)
    with patching.together(patching.member(Terms, "takeover_wait_s", property(lambda _: 1.0)), patching.everywhere(lease.renewal, abs)):
        assert (real.takeover_wait_s, lease.renewal) == (1.0, abs)
    assert real.takeover_wait_s > 5
