"""The faults that the benchmark injects on the primary's host. They are the same for every contender."""

import enum


class Fault(enum.Enum):
    """The value is its name on the command line and in the stored results."""

    SERVICE_KILLED = "service_killed"
    HOST_DEAD = "host_dead"
    HOST_DEAD_CONSUL_LEADER = "host_dead_consul_leader"
    CUT_FROM_MEMBERS = "cut_from_members"
    AGENT_KILLED = "agent_killed"
    DISK_HANGS = "disk_hangs"
    SWITCHOVER = "switchover"
    STANDBY_AHEAD = "standby_ahead"

    @property
    def heading(self) -> str:
        return HEADINGS[self]

    @property
    def is_about_safety(self) -> bool:
        """Whether this fault is scored by split brain and lost rows instead of downtime, because clients still reach the old primary."""
        return self in {Fault.CUT_FROM_MEMBERS, Fault.AGENT_KILLED}


HEADINGS = {
    Fault.SERVICE_KILLED: "service killed",
    Fault.HOST_DEAD: "host dead",
    Fault.HOST_DEAD_CONSUL_LEADER: "host dead, with the Consul leader",
    Fault.CUT_FROM_MEMBERS: "partition",
    Fault.AGENT_KILLED: "agent killed",
}
COMPARED_FAULTS = tuple(HEADINGS)
"""The faults of the comparison with a small database."""
BUSY_FAULTS = {
    Fault.SERVICE_KILLED: "Postgres on the primary is killed",
    Fault.HOST_DEAD: "the primary's host dies",
    Fault.HOST_DEAD_CONSUL_LEADER: "that host also led Consul",
    Fault.DISK_HANGS: "the primary's data disk hangs",
    Fault.SWITCHOVER: "switchover",
}
"""The faults of the comparison with a busy database, and their descriptions."""
ALL_BUSY_FAULTS = BUSY_FAULTS | {
    Fault.CUT_FROM_MEMBERS: "the primary is partitioned from the other members",
    Fault.STANDBY_AHEAD: "Postgres is killed while the asynchronous standby is ahead",
}
"""Including those that are run only on request."""
