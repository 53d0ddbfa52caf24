from dataclasses import replace

from agent.reporting.metric_table import TABLE, StatusGauge
from agent.reporting.status import StatusDocument, WritesStatus
from tests.unit.agent.reporting.samples import document


def read(name: str, status: StatusDocument) -> list[tuple[tuple[str, ...], float]]:
    (row,) = (row for row in TABLE if row.name == name)
    assert isinstance(row, StatusGauge)
    return [(labels, float(value)) for labels, value in row.read(status)]


def test_unknown_value_has_no_series() -> None:
    group = document().groups[0]
    gate = document().gates[0]
    assert read("quorate_group_writable", document()) == [(("pg-main",), 1.0)]
    for taken, series in ((False, [(("pg-main",), 0.0)]), (None, [])):
        changed_group = replace(group, writes=WritesStatus(taken=taken, node="pg1", for_s=1.0))
        assert read("quorate_group_writable", replace(document(), groups=(changed_group,))) == series
    assert read("quorate_gate_open", document()) == [(("ha",), 0.0)]
    assert read("quorate_gate_open", replace(document(), gates=(replace(gate, state="unknown"),))) == []
    assert read("quorate_group_leader_changed_timestamp_seconds", document()) == []


def test_metric_names_are_unique() -> None:
    names = [row.name for row in TABLE]
    assert len(set(names)) == len(names)
