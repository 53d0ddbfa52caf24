import itertools
from types import SimpleNamespace

import pytest

from agent.demo.disk_speed import is_slow
from agent.toolkit.clock import SystemClock


@pytest.mark.parametrize(("fsync_s", "expected"), [(0.001, False), (0.01, True)], ids=["solid state", "100 operations a second"])
def test_disk_is_judged_by_the_duration_of_its_syncs(tmp_path, fsync_s, expected):
    instants = map(SystemClock().now().after, itertools.count(0, fsync_s))
    assert is_slow(str(tmp_path), SimpleNamespace(now=instants.__next__)) is expected
    assert list(tmp_path.iterdir()) == []
