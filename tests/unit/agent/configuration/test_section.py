from pathlib import Path

import pytest

from agent.toolkit.option_types import require_absolute


def test_a_relative_path_is_refused() -> None:
    assert require_absolute(Path("/a")) == Path("/a")
    with pytest.raises(ValueError, match="absolute"):
        require_absolute(Path("a"))
