import pytest
from pydantic import ValidationError

from checks.tcp import TcpOptions


def options_at(host: str, port: int) -> dict[str, object]:
    """Return the options for a check of this address, for tests/contract/test_check.py."""
    return {"address": f"{host}:{port}"}


def test_an_address_is_kept_as_it_was_written() -> None:
    assert TcpOptions(address="[2001:db8::1]:443").address == "[2001:db8::1]:443"


@pytest.mark.parametrize("address", ["localhost", "localhost:x", ":1"])
def test_invalid_address_is_refused(address: str) -> None:
    with pytest.raises(ValidationError, match="HOST:PORT"):
        TcpOptions(address=address)
