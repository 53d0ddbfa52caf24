import pytest

from actions.base import ActionError
from actions.instance import Login
from actions.redis.instance import Address
from actions.redis.session import RedisAbsent, RedisRefused, connected
from tests.servers.misbehaving import answering


@pytest.mark.parametrize(
    ("reply", "sentence"),
    [
        (b"", "closed the connection during PING"),
        (b"HTTP/1.1 400\r\n", "did not send a valid Redis response"),
        (b"$1000000000\r\n" + b"x" * (9 << 20), "PING larger than the limit of 8 MiB"),
    ],
    ids=["closed", "invalid", "oversized"],
)
async def test_invalid_or_oversized_reply_is_rejected(reply: bytes, sentence: str) -> None:
    async with answering(reply, after_bytes=len(b"*1\r\n$4\r\nPING\r\n")) as port, connected(Address("127.0.0.1", port)) as session:
        with pytest.raises(ActionError, match=sentence):
            await session.execute("PING")


async def test_rejection_names_its_error_code_but_not_the_password() -> None:
    async with answering(b"-WRONGPASS invalid username-password pair\r\n") as port:
        with pytest.raises(RedisRefused, match="rejected AUTH: WRONGPASS") as caught:
            async with connected(Address("127.0.0.1", port, Login("a", "hunter2"))):
                pass
    assert caught.value.code == "WRONGPASS"
    assert "hunter2" not in str(caught.value)


async def test_unreachable_server_is_reported() -> None:
    with pytest.raises(RedisAbsent, match="cannot connect to"):
        async with connected(Address("127.0.0.1", 1)):
            pass
