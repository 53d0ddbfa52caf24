from pathlib import Path

from actions.instance import Login
from actions.redis.instance import Address


def test_address_never_shows_its_password() -> None:
    address = Address("192.0.2.1", 6379, Login("a", "hunter2"))
    assert "hunter2" not in repr(address)
    assert str(address) == "Redis at 192.0.2.1:6379"
    assert str(Address("", 0, socket=Path("/run/s"))) == "Redis at /run/s"
