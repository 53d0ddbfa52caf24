# Functions for the scenarios in scenarios/owner: a second installation on the witness h3, with the group's coordinator, prefix and name.
STAGING=${LAB:-}/staging

# staging_server start|stop: its own Postgres, which the first call creates.
staging_server() {
    if [[ ! -e $STAGING/pg ]]; then
        mkdir -p "$STAGING/pg" && chmod 777 "$STAGING/pg"
        $AS_POSTGRES initdb --no-sync -U postgres -D "$STAGING/pg/data" > /dev/null
        printf '%s\n' "listen_addresses = '*'" "unix_socket_directories = '$STAGING/pg'" 'wal_log_hints = on' 'shared_buffers = 16MB' \
            'dynamic_shared_memory_type = sysv' >> "$STAGING/pg/data/postgresql.conf"
        printf 'host %s all 192.0.2.0/24 trust\n' all replication >> "$STAGING/pg/data/pg_hba.conf"
    fi
    (cd / && $AS_POSTGRES setsid pg_ctl -sw -D "$STAGING/pg/data" -l "$STAGING/pg/log" "$1" < /dev/null)
}

# staging_file NODE own|copied [PREFIX]: write its quorate.yaml. Its only member is NODE, and its peer key is its own or a copy.
staging_file() {
    mkdir -p "$STAGING"
    echo "$1" > "$STAGING/node"
    (umask 077; if [[ $2 == own ]]; then python -c 'import os; print(os.urandom(32).hex())'; else cat "$LAB/secrets/peer"; fi > "$STAGING/peer")
    python - "$1" "${3:-quorate}" "$STAGING" <<'END'
import os, sys, yaml
node, prefix, directory = sys.argv[1:]
address = os.environ["ADDRESS"]
tree = yaml.safe_load(open(os.environ["QUORATE_CONFIG"]))
next(iter(tree["coordination"].values()))["prefix"] = prefix
postgres = tree["groups"]["main"]["postgres"] | {"data_dir": f"{directory}/pg/data", "socket_dir": f"{directory}/pg"}
postgres |= {role: {"user": "postgres"} for role in ("monitor", "replication", "rewind")}
yaml.safe_dump({
    "state_dir": f"{directory}/state",
    "coordination": tree["coordination"],
    "api": tree["api"] | {"peer_key_file": f"{directory}/peer"},
    "nodes": {node: {"address": address, "api": f"{address}:8481"}},
    "checks": {"disk": {"type": "storage", "path": directory, "mounted": False}},
    "groups": {"main": {"engine": "postgres", "members": {node: {}}, "postgres": postgres}},
}, open(f"{directory}/quorate.yaml", "w"))
END
}

# staging COMMAND...: run it with that installation's configuration.
staging() { QUORATE_CONFIG=$STAGING/quorate.yaml QUORATE_NODE=$(< "$STAGING/node") "$@"; }

# staging_agent start|stop: the agent, which starts its own watchdog.
staging_agent() {
    if [[ $1 == stop ]]; then
        kill "$(< "$STAGING/pid")"
        eventually test ! -e "/proc/$(< "$STAGING/pid")"
    else
        QUORATE_CONFIG=$STAGING/quorate.yaml QUORATE_NODE=$(< "$STAGING/node") setsid quorate agent < /dev/null &> "$LAB/staging.log" &
        echo $! > "$STAGING/pid"
        eventually curl -sf -o /dev/null "http://$ADDRESS:8481/metrics"
    fi
}

# is_told_to_separate COMMAND...: whether a command of that installation fails, and says what to change.
is_told_to_separate() {
    local output
    if output=$(staging "$@" 2>&1 < /dev/null); then echo "$*: succeeded: $output"; return 1; fi
    echo "$*: $output"
    [[ $(tr -s ' \n' ' ' <<< "$output") == *'Set another `prefix`'*'rename its group'* ]]
}

# staging_is_refused: whether its agent has said so, and has sent nothing but reads to the coordinator.
staging_is_refused() {
    eventually grep 'Set another `prefix`.*"event": "group.foreign"' "$LAB/staging.log"
    eventually is_told_to_separate sh -c 'quorate status; quorate status --check'
    prints '"read"' sort -u < <(curl -sf "http://$ADDRESS:8481/metrics" | grep -Po '^quorate_coordination_request.*request=\K"\w+"')
}

# staging_is_untouched: whether its Postgres is unsealed, and commits a write of a client on the network.
staging_is_untouched() {
    test ! -e "$STAGING/pg/data/standby.signal"
    psql -h "$ADDRESS" -U postgres -Xq -v ON_ERROR_STOP=1 -c 'CREATE TABLE written (); DROP TABLE written'
}

# is_confirmed NODE...: whether the heartbeats of these nodes carry the ID that is recorded as the group's owner.
is_confirmed() {
    local node owner
    owner=$(key quorate/main/owner 2> /dev/null) || return
    for node; do prints "$owner" json "credential['owner']" < <(key "quorate/main/members/$node") || return; done
}

# forget_state: empty this host's state directory, whose agent is stopped.
forget_state() { rm -r "$LAB/$QUORATE_NODE/state/$QUORATE_NODE/groups"; }
