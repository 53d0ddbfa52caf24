"""What `quorate config check --node` verifies of a plain service: that nothing but quorate starts its systemd unit."""

from __future__ import annotations

import asyncio

from agent.configuration.engine_section import service_of
from agent.configuration.model import Configuration
from agent.engines.contract import Findings
from agent.engines.service.processes import autostart_problem, read_unit_facts, unit_problem


async def validate(configuration: Configuration, group: str, node: str) -> Findings:
    section = service_of(configuration.groups[group], node)
    key = f"groups.{group}.service.unit"
    if section.unit is None or section.runs == "everywhere":
        return Findings()
    facts = await asyncio.to_thread(read_unit_facts, section.unit)
    if not facts:
        return Findings(warnings=(f"{key}: cannot verify {section.unit} because systemd is not responding",))
    problems = (unit_problem(section.unit, facts), await asyncio.to_thread(autostart_problem, section))
    return Findings(tuple(f"{key}: {problem}" for problem in problems if problem))
