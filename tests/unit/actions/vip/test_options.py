from __future__ import annotations

import pytest
from pydantic import TypeAdapter, ValidationError

from actions.vip.options import ExecVipOptions, KeepalivedVipOptions, NetlinkVipOptions, Vip

FOUR = "192.0.2.100/24"
SIX = "2001:DB8::64/64"
RUN = ("/usr/local/bin/vip",)


def read(**keys: object) -> Vip:
    return TypeAdapter[Vip](Vip).validate_python(keys)


def test_the_mode_says_which_keys_there_are() -> None:
    plain = read(address=FOUR)
    file = read(mode="keepalived", address=FOUR, track_file="/run/vip")
    assert isinstance(plain, NetlinkVipOptions)
    assert isinstance(file, KeepalivedVipOptions)
    assert (file.leader, file.others, file.patience) == (0, 1, 5.0)
    assert isinstance(read(mode="exec", address=FOUR, up=RUN, down=RUN, check=RUN), ExecVipOptions)
    assert TypeAdapter[Vip](Vip).validate_python(plain) is plain
    assert [str(address) for address in read(address=(FOUR, SIX)).addresses] == [FOUR, "2001:db8::64/64"]


@pytest.mark.parametrize(
    ("keys", "sentence"),
    [
        ({"mode": "exec", "up": ("vip",), "down": RUN, "check": RUN}, "absolute path"),
        ({"label": "longer than that"}, "a label of 1 to 15 characters"),
        ({"label": "sixteen-letters!"}, "a label of 1 to 15 characters"),
        ({"address": SIX, "label": "eth0:db"}, "label requires an IPv4 address"),
        ({"routes": ({"to": "192.0.2.7/24", "via": "192.0.2.1"},)}, "without host bits"),
        ({"routes": ({"to": "default", "via": "gateway"},)}, "expected the gateway's address"),
        ({"routes": ({"to": "2001:db8::/32", "via": "192.0.2.1"},)}, "a gateway of the same family as the network"),
        ({"routes": ({"to": "default", "via": "fe80::1"},)}, "an address of the same family as each route"),
        ({"mode": "keepalived", "track_file": "/run/vip", "leader": 1}, "leader and others to differ"),
    ],
)
def test_what_cannot_be_is_one_sentence(keys: dict[str, object], sentence: str) -> None:
    with pytest.raises(ValidationError, match=sentence):
        read(**{"address": FOUR, **keys})
