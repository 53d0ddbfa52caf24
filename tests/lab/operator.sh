# Functions for the scripts of scenarios. Each script begins with this file.
test "$(hostname)" = "${QUORATE_NODE:-}" || { echo "this script runs only on a host of the lab" >&2; exit 64; }

# eventually COMMAND...: repeat it until it succeeds. It gives up before the script's own deadline, so that the output is kept.
eventually() {
    until "$@"; do
        if ((SECONDS > SCRIPT_S - 5)); then
            echo "timed out: $*"
            quorate status || true
            return 1
        fi
        sleep 0.5
    done
}

# prints TEXT COMMAND...: whether the command's output is exactly that text.
prints() { test "$("${@:2}" 2> /dev/null)" = "$1"; }

# The operator's psql overrides what the application has set, as OPERATOR_OPTIONS does. PgBouncer would refuse the options.
psql() {
    local options='-c default_transaction_isolation=read\ committed -c statement_timeout=0'
    [[ ${PGPORT:-} != 6432 ]] || options=
    PGOPTIONS="$options${PGOPTIONS:+ $PGOPTIONS}" command psql "$@"
}

# sql STATEMENT
sql() { psql -XAtq -v ON_ERROR_STOP=1 -c "$1"; }

# is_postgres_before MAJOR_VERSION: ends the step if the version cannot be read, because a condition would hide that.
is_postgres_before() {
  local version
  version=$(sql 'SHOW server_version_num') || exit
  ((version < $1 * 10000))
}

# redis WORD...
redis() { redis-cli -s "$SOCKET" "$@"; }

# key KEY [VALUE]: print or set a key, through the coordinator's server on this host.
key() { python -m tests.lab.coordinators.client "$@"; }

# use_only_server ADDRESS: remove the coordinator's other servers from this host's quorate.yaml.
use_only_server() { sed -i "/^coordination:/,/^api:/ {/- http:/ {/\/$1:/! d}}" "$QUORATE_CONFIG"; }

# json EXPRESSION: print a Python expression, in which the keys of the JSON object on standard input are names.
json() { python -Sc 'import json, sys; print(eval(sys.argv[1], json.load(sys.stdin)))' "$1"; }

# status EXPRESSION: the same for the status of the group $GROUP (default: main).
status() {
    local document
    document=$(quorate status "${GROUP:-main}" --output json) && json "$1" <<< "$document"
}

# fails_precondition NAME: whether the group is degraded, and this critical precondition has failed.
fails_precondition() {
    local failures="[each['name'] for each in findings if (each['state'], each['severity']) == ('failed', 'critical')]"
    prints True status "verdict['level'] == 'fair' and '$1' in $failures"
}

# doctor_names NAME...: print those of the preconditions that `doctor` finds to have failed, or "none".
doctor_names() {
    { quorate doctor --output json || true; } | json "' '.join(sorted({each['name'] for each in findings} & set('$*'.split()))) or 'none'"
}

# notified EVENT: print the stage of each such notification that the client's webhook has received.
notified() { grep -o "\"$1 [a-z]*\"" "$LAB/notifications.log" | tr -d '"' | cut -d ' ' -f 2 | paste -s -d ' '; }

# no_precondition_has_failed: whether no agent has logged a failure since the lab began. If one has, print it.
no_precondition_has_failed() { ! grep -h '"event": "precondition.changed"' "$LAB"/*/agent.log; }

# Succeeds if this host's primary has continued after a suspension, and was never killed.
was_only_suspended() {
    grep -q '"event": "service.continued"' "$LAB/$QUORATE_NODE/agent.log" && ! grep '"event": "service.fenced"' "$LAB/$QUORATE_NODE/agent.log"
}

# was_not_rewound NODE...: whether none of these members has been rewound or copied since the lab began.
was_not_rewound() {
    local node
    for node; do prints 0 grep -c '"event": "member.rejoined"' "$LAB/$node/agent.log" || return; done
}

# recorded REASON EXPRESSION: whether the expression is true of the last `entry` of the history with that reason.
recorded() {
    local last="[each for each in history['main'] if each['reason'] == '$1'][-1:]"
    quorate history main --output json | prints True json "any($2 for entry in $last)"
}

# advises PATTERN: whether status recommends a command that matches the pattern and is possible now. It is left in $ADVICE.
advises() {
    local steps="verdict['alternative'], verdict['step']"
    ADVICE=$(status "next((step['command'] for step in ($steps) if step['note'] and not step['note'].startswith('Not possible')), '')")
    [[ $ADVICE == $1 ]]
}

# obey PATTERN [OPTION...]: wait for that advice, and type it with --yes and the options.
obey() {
    eventually advises "$1"
    quorate status "${GROUP:-main}"
    echo "typed at uptime $(cut -d ' ' -f 1 /proc/uptime): $ADVICE"
    $ADVICE --yes --reason drill "${@:2}" 2>&1 < /dev/null
}

# refused COMMAND...: whether a quorate command is refused.
refused() { prints refused json outcome < <("$@" --output json < /dev/null); }

# members_are_healthy: in all groups. Unlike `status --check`, it accepts an active site with one member, where no failover is possible.
members_are_healthy() {
    quorate status --output json | prints True json "all(each['healthy'] and not each['diverged'] for g in groups for each in g['members'])"
}

# rebuild GROUP...: for `eventually`, where chance decides whether a member that returns has extra writes.
rebuild() {
    local GROUP
    for GROUP; do
        if advises 'quorate reinit *'; then obey "$ADVICE" --accept-data-loss || exit; fi
    done
    members_are_healthy
}

# rebuild_until_healthy: the same for `main`, until `status` has no warning.
rebuild_until_healthy() { rebuild main && quorate status --check > /dev/null; }

# drill OUTCOME KIND [OPTION...]: run a drill, and expect that outcome. Its report is left in $LAB/KIND.drill.json.
drill() {
    local code=0 file=$LAB/$2.drill.json
    quorate drill main "${@:2}" --yes --output json 2>&1 > "$file" < /dev/null || code=$?
    json '"\n".join((sentence, *report))' < "$file"
    prints "$1" json outcome < "$file"
    test "$code" = "$([[ $1 == succeeded ]] && echo 0 || echo 1)"
}

# reported KIND EXPRESSION: whether the expression is true of the last report of that drill.
reported() { prints True json "$2" < "$LAB/$1.drill.json"; }

# failed_guards KIND [OPTION...]: the guards that would refuse the drill now, separated by commas.
failed_guards() {
    { quorate drill main "$@" --dry-run --output json || true; } | json '",".join(line[:14].strip() for line in lines if "FAILED" in line)'
}

# job EXPRESSION: print a Python expression about the group's open job, or else about the one that ended last.
job() { quorate job list main --output json | json "eval('''$1''', (open + reports)[0])"; }

# led_by PATTERN GROUP...: whether the leader of each group matches the pattern and accepts writes.
led_by() {
    local group document leader
    document=$(quorate status --output json) || return
    for group in "${@:2}"; do
        leader=$(json "next(g['leader'] if g['writes']['taken'] else '' for g in groups if g['name'] == '$group')" <<< "$document")
        [[ $leader == $1 ]] || return
    done
}

# synchronous PATTERN: whether the sync set is one member that matches the pattern, and this primary's commits wait for it.
synchronous() {
    [[ $(status "','.join(sync_set or ())") == $1 && $(sql "SELECT application_name FROM pg_stat_replication WHERE sync_state <> 'async'") == *$1* ]]
}

# watch_sync_standby: on the primary, start to sample its synchronous standbys and the sync set.
watch_sync_standby() {
    setsid python -m tests.lab.measurement.sync_standby_sampler < /dev/null &> "$LAB/sync_standby.log" &
    echo $! > "$LAB/sync_standby.pid"
    eventually test -s "$LAB/sync_standby.log"
}

# always_had_sync_standby: stop that sampler. Whether it was still running, and commits waited for the sync set in every sample.
always_had_sync_standby() {
    kill "$(< "$LAB/sync_standby.pid")"
    cut -d , -f 2- "$LAB/sync_standby.log" | uniq -c
    prints 0 grep -vc '"is_protected": true' "$LAB/sync_standby.log"
}

# address NAME: print the address of NAME.example.test on the lab's name server.
address() { python -c 'import sys, dns.resolver as r; print(*r.resolve_at("192.0.2.200", sys.argv[1]))' "$1.example.test"; }

# timed COMMAND...: run it, and print how long it took.
timed() { TIMEFORMAT="$*: %R s"; time "$@" < /dev/null; }

# lead_here: switch over to this host, unless it leads already.
lead_here() { led_by "$QUORATE_NODE" main || quorate switchover main --to "$QUORATE_NODE" --yes; }

# start_with_release COMMIT: in `before`, make every host run that release. `released COMMAND...` then runs its command line.
# Its version gets a suffix, because the checkout has the same number until the next release.
start_with_release() {
    mkdir "$LAB/released"
    git -C "$PYTHONPATH" archive "$1" agent checks actions | tar -x -C "$LAB/released"
    sed -i 's/^__version__ = "[^"]*/&+released/' "$LAB/released/agent/__init__.py"
    python -m compileall -qq "$LAB/released"
    local file
    for file in "$LAB"/*/quorate.yaml; do ln -s "$LAB/released" "${file%/*}/installed"; done
}
released() { (cd / && PYTHONPATH=$LAB/released "$@"); }

# api ROUTE EXPRESSION: print a Python expression about the response of this host's agent to /api/v1/ROUTE.
api() {
    local document
    document=$(curl -sf "http://192.0.2.1${QUORATE_NODE#h}:8480/api/v1/$1" -H "Authorization: Bearer $(< "$QUORATE_TOKEN_FILE")") || return
    json "$2" <<< "$document"
}

# runs_version this|released: whether this host's agent is that version.
runs_version() {
    local directory=$LAB/released
    test "$1" = released || directory=$PYTHONPATH
    prints "$(grep -Po '__version__ = "\K[^"]+' "$directory/agent/__init__.py")" api status version
}

# install_version this|released: upgrade or downgrade this host, as docs/upgrade.md says. The agent must keep its saved state.
install_version() {
    if runs_version "$1"; then echo "$QUORATE_NODE already runs $1"; return 1; fi
    quorate pause main --reason upgrade --yes
    rm -f "$LAB/$QUORATE_NODE/installed"
    test "$1" = this || ln -s "$LAB/released" "$LAB/$QUORATE_NODE/installed"
    local pid pids
    pids=$(pgrep -f "[a]gent (agent|watchdog) --")
    kill $pids
    for pid in $pids; do eventually test ! -e "/proc/$pid"; done
    eventually curl -sf -o /dev/null "http://192.0.2.1${QUORATE_NODE#h}:8480/readyz"
    eventually runs_version "$1"
    if grep 'state\.lost' "$LAB/$QUORATE_NODE/agent.log"; then return 1; fi
    quorate resume main --reason upgraded
}
