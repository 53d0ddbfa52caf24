from dataclasses import replace

from agent.coordination.remediation_runs import IndexedRun, StoredRun
from agent.policies.remediation import Verdict
from agent.reporting.remediation_status import remediation_statuses

RUN = StoredRun("r1", "ShopDown", 10.0)


def test_open_runs_are_listed_first_then_the_newest() -> None:
    runs = {
        "a": replace(RUN, end=Verdict.HELPED),
        "b": replace(RUN, end=Verdict.DRY_RUN, arrived_wall_s=20.0),
        "c": replace(RUN, is_asking=True),
        "d": replace(RUN, taken_by="n1", arrived_wall_s=5.0),
        "e": replace(RUN, arrived_wall_s=1.0),
    }
    statuses = remediation_statuses({(name, "n1"): IndexedRun(run, 1) for name, run in runs.items()}, runs)
    assert [(status.remediation, status.state) for status in statuses] == [
        ("c", "asks"),
        ("d", "acting on n1"),
        ("e", "open"),
        ("b", "dry run"),
        ("a", "helped"),
    ]
