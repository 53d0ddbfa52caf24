# Script functions for the scenarios in scenarios/clients.

# start_pgbouncer: run config/examples/pgbouncer on this host, for the members h1 and h2.
start_pgbouncer() {
    local directory=$LAB/pgbouncer file
    install -d -m 777 "$directory"
    for file in "$PYTHONPATH"/config/examples/pgbouncer/*.ini; do
        sed -E "s#/etc/pgbouncer|/run/postgresql|/var/log/postgresql#$directory#" "$file" > "$directory/$(basename "${file/leader-pg/leader-h}")"
    done
    echo 'unix_socket_dir =' >> "$directory/common.ini"
    printf '"plain" "secret"\n"quorate" "secret"\n' > "$directory/userlist.txt"
    pgbouncer -d -u nobody "$directory/no-leader.ini"
}

# follow_pgbouncer: complete this host's quorate.yaml, in which /LAB stands for the shared directory.
follow_pgbouncer() {
    install -m 600 /dev/stdin "$LAB/pgbouncer.password" <<< secret
    sed -i "s|/LAB/|$LAB/|" "$QUORATE_CONFIG"
}

through_pgbouncer() { PGPASSWORD=secret PGHOST=192.0.2.13 PGPORT=6432 PGUSER=plain PGDATABASE=postgres "$@"; }
console() { through_pgbouncer psql -XAtq -v ON_ERROR_STOP=1 -U quorate -d pgbouncer -c "$1"; }

# is_paused: whether PgBouncer has the database postgres paused.
is_paused() { console 'SHOW DATABASES' | grep -q '^postgres|.*|1|0$'; }

# start_pgbench: run short transactions through PgBouncer until `stop_pgbench`.
start_pgbench() {
    printf '%s\n' 'BEGIN;' 'SELECT txid_current();' '\sleep 20 ms' 'END;' > "$LAB/bench.sql"
    through_pgbouncer setsid stdbuf -oL pgbench -n -c 8 -T 1000 -f "$LAB/bench.sql" -l --log-prefix "$LAB/latency" \
        > "$LAB/bench.log" 2>&1 < /dev/null &
    echo $! > "$LAB/bench.pid"
}

# stop_pgbench: fail if a client has had an error. Print the number of transactions and the longest ones.
stop_pgbench() {
    pkill -ALRM -P "$(< "$LAB/bench.pid")" pgbench || kill -ALRM "$(< "$LAB/bench.pid")"
    eventually grep -q '^tps' "$LAB/bench.log"
    grep -E 'error|processed' "$LAB/bench.log"
    echo "longest transactions in ms: $(awk '$1 == 0 {print int($3 / 1000)}' "$LAB"/latency.* | sort -rn | sed -n 1,12p | xargs)"
    test -z "$(grep error "$LAB/bench.log")"
}

# detach LOG COMMAND...: run a command that outlives the script.
detach() { setsid "${@:2}" > "$1" 2>&1 < /dev/null & }

# make_container: create a network namespace behind this host's NAT, as Docker does. Its port 7000 is published as 7001.
# `$CONTAINER COMMAND` runs in it.
CONTAINER="nsenter --net=/proc/$(cat "${LAB:-}/$QUORATE_NODE.container" 2> /dev/null || true)/ns/net"
make_container() {
    detach /dev/null unshare --net sleep infinity
    echo $! > "$LAB/$QUORATE_NODE.container"
    CONTAINER="nsenter --net=/proc/$!/ns/net"
    until test "$(readlink /proc/$!/ns/net)" != "$(readlink /proc/self/ns/net)"; do sleep 0.05; done
    ip -batch - <<< "link add container type veth peer name eth0 netns $!
        address add 198.51.100.1/24 dev container
        link set container up"
    $CONTAINER ip -batch - <<< "address add 198.51.100.2/24 dev eth0
        link set eth0 up
        route add default via 198.51.100.1"
    echo 1 > /proc/sys/net/ipv4/ip_forward
    nft -f - <<< 'table ip container {
        chain publish { type nat hook prerouting priority -100; iif eth0 tcp dport 7001 dnat to 198.51.100.2:7000; }
        chain leave { type nat hook postrouting priority 100; ip saddr 198.51.100.2 oif eth0 masquerade; }
    }'
}

IDLE="python -m tests.lab.measurement.idle_connections"

# open_idle NAME ADDRESS PORT COUNT [PREFIX...]: open connections on which this host then waits.
open_idle() {
    detach "$LAB/$1.idle" "${@:5}" $IDLE wait "$2" "$3" "$4"
    eventually grep -q connected "$LAB/$1.idle"
}

# all_idle_ended [EVENT [NAME]]: wait until every connection of `open_idle` has ended, and print how long after the last promotion, or the
# last such event, that was.
all_idle_ended() {
    local file promoted
    promoted=$(grep -h "\"${1:-service.promoted}\"" "$LAB"/h?/agent.log | grep -o '"timestamp": "[^"]*' | cut -d '"' -f 4 | sort | tail -1)
    for file in "$LAB"/${2:-*}.idle; do
        eventually grep -H ended "$file" > /dev/null || { echo "still waiting: $file"; return 1; }
        awk -v name="$(basename "$file" .idle)" -v at="$(date -d "$promoted" +%s.%N)" '/ended/ {printf "%s %+.2f s; ", name, $2 - at}' "$file"
        rm "$file"
    done
}

# lose PORT [FLAGS]: drop the packets from that port that have one of these TCP flags, such as fin,rst. Without flags, drop none again.
lose() {
    nft -f - <<< "table inet lost; delete table inet lost
        table inet lost { chain input { type filter hook input priority 0; ${2:+tcp sport $1 tcp flags $2 drop;} }; }"
}

# has_continued COUNT: whether the primary on h1 has continued after that many suspensions.
has_continued() { prints "$1" grep -c '"event": "service.continued"' "$LAB/h1/agent.log"; }

subscriber() { PGHOST=$LAB/subscriber PGUSER=postgres PGPORT=5432 sql "$1"; }

# slot_is_safe NAME: whether both standbys have a usable copy of the logical slot, and `status` does not warn of it.
slot_is_safe() {
    local address copies=0
    for address in 192.0.2.1{1,2,3}; do
        copies=$((copies + $(PGHOST=$address PGUSER=plain sql "SELECT count(*) FROM pg_replication_slots WHERE pg_is_in_recovery() AND synced AND NOT temporary")))
    done
    test $copies = 2 && test -z "$(quorate status | grep "slot $1")"
}
