# Further functions for the scripts of busy scenarios. They follow operator.sh, which refuses to run outside a host of the lab.

# run_pgbench CLIENTS RATE ADDRESS...: the background load, on whichever member accepts writes.
run_pgbench() {
    local address options="user=plain dbname=postgres target_session_attrs=read-write sslmode=disable gssencmode=disable"
    options+=" connect_timeout=2 tcp_user_timeout=15000 keepalives_idle=5 keepalives_interval=2"
    for address in "${@:3}"; do
        pgbench -nN -M prepared -c "$1" -R "$2" -L 1000 -T 86400 -P 5 --progress-timestamp "host=$address $options" 2>&1 |
            grep --line-buffered ^progress || true
    done
    sleep 0.5
}

# dirty MEGABYTES: change one row in that many pages, as some minutes of traffic would, and wait until the standbys have replayed it.
dirty() {
    sql "UPDATE pgbench_accounts SET abalance = abalance + 1 WHERE aid = ANY (ARRAY(SELECT generate_series(1, $1 * 128 * 55, 55)))"
    local lsn
    lsn=$(sql "SELECT pg_current_wal_lsn()")
    eventually prints 0 sql "SELECT count(*) FROM pg_stat_replication WHERE replay_lsn < '$lsn'"
}

# kill_one_backend: as the out-of-memory killer does.
kill_one_backend() {
    kill -KILL "$(sql "SELECT pid FROM pg_stat_activity WHERE usename = 'plain' ORDER BY backend_start DESC OFFSET 1 LIMIT 1")"
}

# in_background STATEMENT
in_background() { setsid psql -XAtq -c "$1" < /dev/null &> /dev/null & }

# write_wal MEGABYTES: write that much WAL a second, evenly, until the server stops.
write_wal() {
    in_background "DO \$\$ BEGIN LOOP
        PERFORM pg_logical_emit_message(true, 'load', repeat('x', $1 * 20000)), pg_sleep(0.02); COMMIT; END LOOP; END \$\$"
}

# limit_data_disk CGROUP read|write BYTES_PER_S: CGROUP is relative to this host's.
limit_data_disk() {
    mkdir -p "$LAB/$QUORATE_NODE/blkio/$1"
    echo "$(mountpoint -d "$LAB/$QUORATE_NODE/pg") $3" > "$LAB/$QUORATE_NODE/blkio/$1/blkio.throttle.$2_bps_device"
}

# slow_checkpoints BYTES_PER_S: limit only this host's checkpointer, so that a checkpoint takes as long as with much larger shared_buffers.
slow_checkpoints() {
    limit_data_disk checkpointer write "$1"
    sql "SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'" > "$LAB/$QUORATE_NODE/blkio/checkpointer/cgroup.procs"
}

# slow_recovery BYTES_PER_S: evict this host's WAL from the page cache and limit its reads, as if crash recovery had much more to replay.
slow_recovery() {
    local file
    for file in "$DATA"/pg_wal/0*; do dd if="$file" iflag=nocache count=0 status=none; done
    limit_data_disk . read "$1"
}

# fill THOUSANDS: write that many thousand keys of 1 kB to this host's Redis.
fill() { python -m tests.lab.measurement.redis_load "$1" 127.0.0.1; }

# replicas_have_all: whether both replicas of this host's Redis confirm a write. `whole` already counts a replica that is still loading.
replicas_have_all() { test "$(printf 'SET probe 1\nWAIT 2 500\n' | redis | tail -1)" = 2; }
