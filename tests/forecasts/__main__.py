"""Measures the accuracy of the shipped forecast rules in a real Prometheus, and prints the table for tests/bench/figures.md."""

import argparse
import statistics
import sys
from collections import defaultdict

from tests.forecasts.evaluation import alert_expression, firing, prometheus_with_series
from tests.forecasts.scoring import Score
from tests.forecasts.series import KINDS, PREDICTABLE, Generator
from tests.install import needs

SEEDS = (2001, 2002, 2003, 2004, 2005)
"""The rules' constants were not tuned on these seeds. Use other seeds for tuning."""
SERIES_PER_KIND = 40
LATENCY_SERIES = 240
FIXED_LIMIT = "quorate_headroom_ratio < 0.1"
STRAIGHT_LINE = """min_over_time((
    (quorate_headroom_ratio < bool 0.4) * (predict_linear(quorate_headroom_ratio[6h], 24 * 3600) < bool 0)
)[61m:5m]) == 1"""


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.forecasts", description=__doc__)
    parser.add_argument("seeds", nargs="*", type=int, default=SEEDS, metavar="SEED")
    seeds = parser.parse_args().seeds
    binary, promtool = (needs.PARTS[name].find() for name in ("Prometheus", "promtool"))
    if binary is None or promtool is None:
        sys.exit("Prometheus or promtool is missing; run python -m tests.install.needs Prometheus promtool")
    rules = {"`QuorateRunsOut`": alert_expression("QuorateRunsOut"), "below 10 % free": FIXED_LIMIT, "straight line": STRAIGHT_LINE}
    scores: dict[tuple[str, str], Score] = defaultdict(Score)
    for seed in seeds:
        print(f"seed {seed}", file=sys.stderr)
        generator = Generator(seed)
        free = generator.headroom(KINDS, SERIES_PER_KIND)
        (latency, slowed) = generator.latency(LATENCY_SERIES)
        with prometheus_with_series(binary, promtool, free, latency) as prometheus:
            for name, expression in rules.items():
                fires = firing(prometheus, expression, len(free))[""]
                for kinds, rows in (("predictable", len(PREDICTABLE) * SERIES_PER_KIND), ("all", len(free))):
                    scores[name, kinds].add_exhaustions(free[:rows], fires[:rows])
            fires = firing(prometheus, alert_expression("QuorateCheckSlower"), LATENCY_SERIES)[""]
            scores["`QuorateCheckSlower`", "latency"].add_slowdowns(slowed, fires)
    print("| rule | series | events | precision | recall | false alarms per healthy series and month | median lead | warned 12 h ahead |")
    print("| --- " * 8 + "|")
    for (name, kinds), score in scores.items():
        early = sum(lead_h >= 12 for lead_h in score.leads_h) / score.events
        rates = f"{score.precision:.3f} | {score.recall:.3f} | {score.false_per_healthy_month:.2f}"
        print(f"| {name} | {kinds} | {score.events} | {rates} | {statistics.median(score.leads_h):.1f} h | {100 * early:.0f} % |")
    return 0


if __name__ == "__main__":
    sys.exit(main())
