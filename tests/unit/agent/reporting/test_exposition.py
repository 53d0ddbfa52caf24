import math
from dataclasses import replace
from types import SimpleNamespace

import prometheus_client
import pytest
from prometheus_client.openmetrics import exposition as openmetrics

from agent.reporting.exposition import OPEN_METRICS, TEXT, _Collected, _families, render
from agent.reporting.metrics import Metrics
from tests.unit.agent.reporting.samples import document


@pytest.mark.parametrize(
    ("content_type", "generate"), [(TEXT, prometheus_client.generate_latest), (OPEN_METRICS, openmetrics.generate_latest)]
)
def test_repeated_scrapes_have_the_bytes_of_the_library(content_type, generate):
    metrics = Metrics()
    first = document()
    check = first.checks[0]
    labelled = replace(check, labels={"team": '100%s "%" \\ \n# é \u2028 x'})
    for checks in ((check,), (replace(check, latency_s=math.inf),), (labelled,), (replace(labelled, latency_s=1e-7),), (), first.checks):
        metrics.notification_ended("ops", is_sent=bool(checks))
        current = replace(first, checks=checks)
        labels = {each.name: each.labels for each in current.checks}
        collected = [metric for family in _families(metrics, current) for metric in _Collected(family, labels).collect()]
        assert render(metrics, current, content_type) == generate(SimpleNamespace(collect=collected.copy))
