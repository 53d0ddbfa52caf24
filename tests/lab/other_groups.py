"""The groups that run beside `main` on the same hosts. Each has its own services and its own client."""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from tests.lab.engines import ENGINES
from tests.lab.host import LabHost
from tests.lab.measurement import measures
from tests.lab.measurement.measures import Samples
from tests.lab.measurement.processes import Client
from tests.lab.network import Host
from tests.lab.scenario import OtherGroup


class RunningGroup:
    """One such group. `hosts` are the members of `main`; this group's files are in a directory of its name on each."""

    def __init__(self, name: str, spec: OtherGroup, hosts: Sequence[LabHost], client: Host, directory: Path, every_s: float) -> None:
        self.name = name
        self.spec = spec
        self.engine = ENGINES[spec.engine]()
        self.members = [LabHost(host.host, host.directory / name, host.coordinator, host.config_file, self.engine) for host in hosts]
        for host, member in zip(hosts, self.members, strict=True):
            member.directory.mkdir(mode=0o755)
            host.other_groups.append(member)
        vips = [vip.split("/")[0] for vip in spec.vips.values()]
        plans = [self.engine.client_plan(directory, self.members, vip, every_s) for vip in vips or (None,)]
        self.client = Client(
            client, replace(plans[0], targets=[target for plan in plans for target in plan.targets]), self.engine.client_module
        )

    def samples(self) -> Samples:
        """Return when each member accepted writes or, in a group with VIPs, had its site's VIP."""
        return (
            measures.read_sample_files(member.directory / "vip.samples" for member in self.members)
            if self.spec.vips
            else self.client.samples()
        )

    def rows(self, timeout_s: float) -> frozenset[int] | None:
        """Return the row IDs on the primary, or None if there is not exactly one primary or the service stores no rows."""
        leaders = self.engine.leaders(self.members)
        return self.engine.read_row_ids(leaders[0], timeout_s) if len(leaders) == 1 else None
