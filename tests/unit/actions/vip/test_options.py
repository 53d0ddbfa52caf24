import pytest
from pydantic import TypeAdapter, ValidationError

from actions.vip.options import ExecVipOptions, KeepalivedVipOptions, NetlinkVipOptions, Vip

IPV4_VIP = "192.0.2.100/24"
IPV6_VIP = "2001:DB8::64/64"
COMMAND = ("/usr/local/bin/vip",)


def parse(**keys: object) -> Vip:
    return TypeAdapter[Vip](Vip).validate_python(keys)


def test_mode_selects_the_options_class() -> None:
    netlink = parse(address=IPV4_VIP)
    keepalived = parse(mode="keepalived", address=IPV4_VIP, track_file="/run/vip")
    assert isinstance(netlink, NetlinkVipOptions)
    assert isinstance(keepalived, KeepalivedVipOptions)
    assert (keepalived.leader, keepalived.others, keepalived.patience) == (0, 1, 5.0)
    assert isinstance(parse(mode="exec", address=IPV4_VIP, up=COMMAND, down=COMMAND, check=COMMAND), ExecVipOptions)
    assert TypeAdapter[Vip](Vip).validate_python(netlink) is netlink
    assert [str(address) for address in parse(address=(IPV4_VIP, IPV6_VIP)).addresses] == [IPV4_VIP, "2001:db8::64/64"]


@pytest.mark.parametrize(
    ("keys", "sentence"),
    [
        ({"mode": "exec", "up": ("vip",), "down": COMMAND, "check": COMMAND}, "absolute path"),
        ({"label": "longer than that"}, "a label of 1 to 15 characters"),
        ({"label": "sixteen-letters!"}, "a label of 1 to 15 characters"),
        ({"address": IPV6_VIP, "label": "eth0:db"}, "label requires an IPv4 address"),
        ({"routes": ({"to": "192.0.2.7/24", "via": "192.0.2.1"},)}, "without host bits"),
        ({"routes": ({"to": "default", "via": "gateway"},)}, "expected the gateway's address"),
        ({"routes": ({"to": "2001:db8::/32", "via": "192.0.2.1"},)}, "a gateway of the same family as the network"),
        ({"routes": ({"to": "default", "via": "fe80::1"},)}, "an address of the same family as each route"),
        ({"mode": "keepalived", "track_file": "/run/vip", "leader": 1}, "leader and others to differ"),
    ],
)
def test_invalid_options_are_rejected_with_an_explanation(keys: dict[str, object], sentence: str) -> None:
    with pytest.raises(ValidationError, match=sentence):
        parse(**{"address": IPV4_VIP, **keys})
