from psycopg.conninfo import conninfo_to_dict

from actions.instance import Login
from actions.postgres.instance import Upstream
from agent.engines.postgres.logins import login_rejection, login_target, standby_logins
from tests.servers.misbehaving import hung
from tests.unit.actions.examples import instance


def test_standby_needs_a_replication_and_a_rewind_login_at_each_other_member() -> None:
    local_instance = instance(replication=Login("replicator", "hunter2"), rewind=Login("rewinder"))
    logins = list(standby_logins(local_instance, {"n2": Upstream("n2", "192.0.2.12", 5433), "n3": Upstream("n3", "192.0.2.13", 5433)}))
    assert [(login.member, login.user, login.purpose) for login in logins] == [
        *(("n2", "replicator", "replication"), ("n2", "rewinder", "pg_rewind")),
        *(("n3", "replicator", "replication"), ("n3", "rewinder", "pg_rewind")),
    ]
    assert conninfo_to_dict(logins[0].target.conninfo)["replication"] == "true"
    assert "hunter2" not in repr(logins)


async def test_unreachable_or_hanging_server_is_not_reported_as_rejecting_the_login() -> None:
    assert await login_rejection(login_target("n2", Login("r"), "replication", "host=127.0.0.1 port=1 user=r")) == ""
    async with hung() as port:
        assert await login_rejection(login_target("n2", Login("r"), "replication", f"host=127.0.0.1 port={port} user=r")) == ""
