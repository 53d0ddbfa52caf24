import base64
import zlib
from dataclasses import replace
from random import Random

import pytest

from agent.monitoring.availability.report import Day
from agent.monitoring.overview import NodeOverview, node_overview, pack_overview, unpack_overview
from agent.monitoring.packing import MAX_STORED_BYTES, MAX_UNPACKED_BYTES
from agent.monitoring.scheduler import RunStatus
from checks.base import Status, Unit
from checks.measuring import Description, Sample
from tests.unit.agent.reporting.samples import WALL_S, check_status

KEY = Description("key", "key", Unit.NONE, "", is_key=True)
DETAIL = Description("detail", "detail", Unit.NONE, "")


def test_an_overview_has_the_key_measurements_and_reaches_other_nodes_unchanged() -> None:
    check = replace(check_status(), measurements=(Sample("detail", 1.0), Sample("key", 2.0, {"standby": "pg2"})))
    overview = node_overview("pg1", WALL_S, [(check, (RunStatus(Status.HEALTHY, 0.012345),), Day())], (DETAIL, KEY))
    (listed,) = overview.checks
    assert (listed.check.measurements, listed.latencies_s, overview.measurements) == (check.measurements[1:], (0.012,), (KEY,))
    assert unpack_overview("pg1", pack_overview(overview), is_current=True) == overview


def test_healthy_checks_are_omitted_first_if_the_value_is_too_large() -> None:
    random = Random(1)  # noqa: S311 - test data
    checks = [replace(check_status(f"c{number}"), sentence=random.randbytes(150).hex()) for number in range(2000)]
    checks.append(check_status("last", status="degraded"))
    value = pack_overview(node_overview("pg1", WALL_S, [(check, (), Day()) for check in checks], ()))
    received = unpack_overview("pg1", value, is_current=True)
    assert len(value) <= MAX_STORED_BYTES
    assert (received.checks[0].check.name, len(received.checks) + received.omitted) == ("last", 2001)
    assert received.omitted > 0


@pytest.mark.parametrize("text", [b"", b"[]", b"{", b" " * MAX_UNPACKED_BYTES + b'{"node": "pg2", "wall_s": 1}'], ids=len)
def test_unreadable_stored_overview_is_treated_as_empty(text: bytes) -> None:
    for value in (text[:50], base64.b64encode(zlib.compress(text))):
        assert unpack_overview("pg2", value, is_current=True) == NodeOverview("pg2")
