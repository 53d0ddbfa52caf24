from pathlib import Path

import pytest
from pydantic import BaseModel, ValidationError

from agent.toolkit.option_types import AbsolutePath, Duration, Size


class Options(BaseModel):
    every: Duration = 5.0
    most: Size = 0
    file: AbsolutePath = Path("/x")


def test_parsed_options_are_serialised_as_they_were_written() -> None:
    options = Options.model_validate({"every": "90s", "most": "64kB", "file": "/etc/x"})
    assert (options.every, options.most, options.file) == (90.0, 64_000, Path("/etc/x"))
    assert options.model_dump(mode="json") == {"every": "90s", "most": "64kB", "file": "/etc/x"}


@pytest.mark.parametrize(("path", "sentence"), [("etc/x", "one that begins with /"), ("~/x", r"a variable is written \$\{HOME\}")])
def test_relative_and_tilde_paths_are_refused(path: str, sentence: str) -> None:
    with pytest.raises(ValidationError, match=sentence):
        Options.model_validate({"file": path})
