from __future__ import annotations

import re
from pathlib import Path

from agent import simulation
from agent.simulation import run, trace
from agent.simulation.trace import Tone
from agent.simulation.world import Line
from tests.unit.agent.simulation.worlds import fault, led_world, plan_of

SAID = re.compile(r"\.say\([^,]+, f?\"([A-Za-z.]+)")


def words_in_the_code() -> set[str]:
    texts = [path.read_text(encoding="utf-8") for path in Path(simulation.__file__).parent.glob("*.py")]
    return {word for text in texts for word in SAID.findall(text)}


def test_every_word_that_the_world_says_is_explained() -> None:
    assert words_in_the_code() >= {"service.down", "HEALED"}
    assert words_in_the_code() <= set(trace.WORDS)


def test_every_line_of_a_run_has_its_word() -> None:
    _, ending = run.run_traced(plan_of(fault("crash_service"), fault("power_cycle", at_s=8.0), faults_s=12.0))
    assert {line.what.split()[0] for line in ending.trace} <= set(trace.WORDS)


def test_the_legend_explains_the_columns_and_each_word() -> None:
    legend = "\n".join(trace.legend())
    assert "seconds" in legend
    assert all(word in legend for word in trace.WORDS)


def test_loud_lines_are_told_from_quiet_ones() -> None:
    assert trace.tone(Line(0.0, "h1", "FAULT isolate", "")) is Tone.FAULT
    assert trace.tone(Line(0.0, "h1", "done Promote", "")) is Tone.GOOD
    assert trace.tone(Line(0.0, "h1", "FAILED Promote", "")) is Tone.BAD
    assert trace.tone(Line(0.0, "h1", "anything", "")) is Tone.PLAIN


def test_a_plan_reads_as_what_will_be_done() -> None:
    told = list(trace.describe(plan_of(fault("isolate", "h2", 6.0, 3.5))))
    assert told[0].startswith("seed 1: members h1, h2, h3; sync, ttl 5 s")
    assert "no clock drift" in told[1]
    assert told[-1].split() == ["6.00", "isolate", "of", "h2", "for", "3.50", "s"]


def test_where_each_host_stands() -> None:
    world = led_world()
    leader = world.primary()
    assert leader is not None
    standby = next(host for host in world.members if host is not leader)
    standby.power_off()
    told = list(trace.states(world))
    assert f"held by {leader.name}" in told[0]
    of_leader = next(line for line in told if line.startswith(f"{leader.name}: "))
    assert "SERVES CLIENTS" in of_leader
    assert "watchdog armed for epoch 1" in of_leader
    assert f"{standby.name}: off" in told


def test_a_page_is_the_whole_story() -> None:
    world, ending = run.run_traced(plan_of(fault("crash_service"), faults_s=6.0))
    page = trace.page(world, last=5)
    assert f"({len(ending.trace) - 5} lines before)" in page
    assert str(ending.trace[-1]) in page
    assert str(ending.trace[0]) not in page
