from typing import Any

import pytest

from agent.decision.lease import decode_record, encode_record
from agent.decision.records import takeover_record
from tests.scenarios.building import context

RELEASED = {"state": "vacated", "heir": "pg2"}


@pytest.mark.parametrize(
    ("lease", "lost_bytes"),
    [
        pytest.param({**RELEASED, "final_position": [3, 5000]}, 0, id="clean stop"),
        pytest.param({**RELEASED, "final_position": [3, 5100]}, 100, id="behind a clean stop"),
        pytest.param({**RELEASED, "wrote_to": [3, 5000]}, None, id="forced stop"),
        pytest.param({**RELEASED, "lost_bytes": 0}, 0, id="verified before a forced stop"),
        pytest.param({**RELEASED, "lost_bytes": 0, "heir": "pg3"}, None, id="verified for another member"),
        pytest.param({"wrote_to": [3, 5300], "lost_bytes": 0}, 300, id="behind the last renewal"),
        pytest.param({"wrote_to": [3, 5300], "sync_set": ["pg2"]}, 0, id="synchronous standby"),
    ],
)
def test_takeover_records_no_loss_only_with_proof(lease: dict[str, Any], lost_bytes: int | None) -> None:
    record = takeover_record(context({"node": "pg2", "lease": lease, "service": {"position": [3, 5000]}}), "")
    assert decode_record(encode_record(record)).lost_bytes == lost_bytes
