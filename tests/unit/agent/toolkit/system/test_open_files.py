import resource
import subprocess
import sys

import pytest

from agent.toolkit.system.open_files import WANTED_LIMIT
from tests.polling import WAIT_LIMIT_S

HARD_LIMIT = resource.getrlimit(resource.RLIMIT_NOFILE)[1]


@pytest.mark.parametrize("hard", [128, HARD_LIMIT])
def test_soft_limit_is_raised_to_that_of_the_units_or_to_the_hard_limit(hard: int) -> None:
    code = f"""
import resource
from agent.toolkit.system.open_files import open_files_limit, raise_open_files_limit
resource.setrlimit(resource.RLIMIT_NOFILE, (64, {hard}))
raise_open_files_limit()
print(open_files_limit())
"""
    assert int(subprocess.check_output([sys.executable, "-c", code], timeout=WAIT_LIMIT_S)) == min(hard, WANTED_LIMIT)
