from psycopg.conninfo import conninfo_to_dict

from actions.instance import Login
from actions.postgres.instance import Upstream
from agent.engines.postgres.logins import login_rejection, login_target, standby_logins
from tests.servers.misbehaving import hung
from tests.unit.actions.examples import instance


def test_a_follower_needs_replication_and_its_rewind_role_at_each_other_member() -> None:
    own = instance(replication=Login("replicator", "hunter2"), rewind=Login("rewinder"))
    doors = list(standby_logins(own, {"n2": Upstream("n2", "192.0.2.12", 5433), "n3": Upstream("n3", "192.0.2.13", 5433)}))
    assert [(one.member, one.user, one.purpose) for one in doors] == [
        *(("n2", "replicator", "replication"), ("n2", "rewinder", "pg_rewind")),
        *(("n3", "replicator", "replication"), ("n3", "rewinder", "pg_rewind")),
    ]
    assert conninfo_to_dict(doors[0].target.conninfo)["replication"] == "true"
    assert "hunter2" not in repr(doors)


async def test_who_is_not_there_or_says_nothing_refuses_nobody() -> None:
    assert await login_rejection(login_target("n2", Login("r"), "replication", "host=127.0.0.1 port=1 user=r")) == ""
    async with hung() as port:
        assert await login_rejection(login_target("n2", Login("r"), "replication", f"host=127.0.0.1 port={port} user=r")) == ""
