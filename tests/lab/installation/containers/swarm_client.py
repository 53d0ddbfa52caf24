"""Writes rows for as long as it runs, and appends each acknowledged one to /out/NAME.HOST with its time and timeline.

`orders` go through the proxy. `probes` go straight to this host's member and wait for no standby, so they find a second writer.
"""

import os
import threading
import time
from pathlib import Path

import psycopg

LIMITS = "connect_timeout=2 tcp_user_timeout=2000 keepalives_idle=1 keepalives_interval=1"
HOST = os.environ["HOST"]
TIMELINE = "left(pg_walfile_name(pg_current_wal_insert_lsn()), 8)"


def write(table, server, commit):
    login = {"host": server, "user": "postgres", "dbname": "shop", "password": Path("/run/secrets/password").read_text().strip()}
    insert = f"INSERT INTO {table} VALUES (gen_random_uuid()) RETURNING id, extract(epoch FROM clock_timestamp()), {TIMELINE}"  # noqa: S608
    with Path(f"/out/{table}.{HOST}").open("a", buffering=1) as file:
        while True:
            try:
                with psycopg.connect(LIMITS, options=f"-c synchronous_commit={commit}", autocommit=True, **login) as connection:
                    while True:
                        try:
                            print(*connection.execute(insert).fetchone(), file=file)
                        except psycopg.errors.ReadOnlySqlTransaction:
                            if server == "db":
                                raise
                        time.sleep(0.1)
            except psycopg.Error:
                time.sleep(0.2)


threading.Thread(target=write, args=("probes", f"pg-{HOST}", "local"), daemon=True).start()
write("orders", "db", "on")
