import pytest
from pydantic import ValidationError

from checks.redis.access import AccessOptions


@pytest.mark.parametrize(
    ("options", "sentence"),
    [
        ({"user": "a"}, "user requires password"),
        ({"password": "a", "password_file": "/p"}, "password"),
        ({"key": "/k"}, "key requires cert"),
    ],
)
def test_incomplete_or_conflicting_credentials_are_rejected(options: dict[str, object], sentence: str) -> None:
    with pytest.raises(ValidationError, match=sentence):
        AccessOptions.model_validate(options)


def test_credentials_are_optional() -> None:
    assert AccessOptions().user is None
