"""What `quorate config check --node` verifies of a plain service: that nothing but quorate starts its systemd unit."""

from __future__ import annotations

import asyncio

from agent.configuration.engine_section import service_of
from agent.configuration.model import Configuration
from agent.engines.contract import Findings
from agent.engines.service.place import autostart_of, facts_of, unit_fault


async def judge(configuration: Configuration, group: str, node: str) -> Findings:
    section = service_of(configuration.groups[group], node)
    key = f"groups.{group}.service.unit"
    if section.unit is None or section.runs == "everywhere":
        return Findings()
    facts = await asyncio.to_thread(facts_of, section.unit)
    if not facts:
        return Findings(cautions=(f"{key}: cannot verify {section.unit} because systemd is not responding",))
    faults = (unit_fault(section.unit, facts), await asyncio.to_thread(autostart_of, section))
    return Findings(tuple(f"{key}: {fault}" for fault in faults if fault))
