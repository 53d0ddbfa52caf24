#!/usr/bin/env bash
# first_run.sh CONDITION [ARGUMENT...]: runs `make demo` and `make test ARGUMENT...` as a new user would. It needs root.
# They run in a new clone of HEAD, in a path with a space and with a new HOME. They must leave no process running.
# FIRST_RUN_CACHE names a directory to use as XDG_CACHE_HOME instead of an empty one.
set -euo pipefail
condition=${1:-}
directory=$(mktemp -d /tmp/q-first-run-XXXXXX)
trap 'rm -rf "$directory"' EXIT
chmod 755 "$directory"
home=$directory/home
clone="$home/my projects/quorate"
wrapper=()
variables=(HOME="$home" XDG_CACHE_HOME="${FIRST_RUN_CACHE:-}")
docker_capabilities=+chown,+dac_override,+fowner,+fsetid,+kill,+setgid,+setuid,+setpcap,+net_bind_service,+net_raw,+sys_chroot,+mknod
docker_capabilities+=,+audit_write,+setfcap

git clone --quiet --no-hardlinks "$(dirname "$0")/../.." "$clone"
case $condition in
    container)
        wrapper=(setpriv --inh-caps -all --bounding-set "-all,$docker_capabilities")
        ;;
    user)
        chown -R nobody: "$home"
        wrapper=(setpriv --reuid nobody --regid nogroup --clear-groups)
        variables+=(PATH=/usr/local/bin:/usr/bin:/bin)
        ;;
    conda)
        micromamba create --quiet --yes --prefix "$home/python" --override-channels --channel conda-forge python=3.14 pip > /dev/null
        variables+=(PATH="$home/python/bin:$PATH")
        ;;
    customised)  # the shell of an administrator, and an archive instead of a clone
        rm -rf "$clone/.git"
        umask 077
        temporary="$home/a long path for temporary files, which leaves little room for the name of a socket"
        mkdir "$temporary"
        variables+=(TMPDIR="$temporary" XDG_CACHE_HOME="$home/my cache" TZ=Pacific/Chatham LC_ALL=C COLUMNS=50 FORCE_COLOR=1 CI=true)
        variables+=(PGHOST=/nonexistent PGSSLMODE=require PGOPTIONS=-cdefault_transaction_read_only=on QUORATE_NODE=mine REDISCLI_AUTH=mine)
        ;;
    *)
        echo "usage: first_run.sh container|user|conda|customised [ARGUMENT...]" >&2
        exit 2
        ;;
esac

run_make() {
    mount -t tmpfs -o size=64m,noexec shm /dev/shm  # as in Docker
    "$@"
    local process
    for process in /proc/[0-9]*; do
        if [[ $process != /proc/1 && $process != "/proc/$$" && -e $process/exe ]]; then
            echo "first_run.sh: still running: $(tr '\0' ' ' < "$process/cmdline")" >&2
            return 1
        fi
    done
}

# Process 1 is `timeout`, which reaps no orphans, like the `sleep` of many containers.
make=(unshare --mount --pid --fork --kill-child --mount-proc timeout --foreground 25m bash -ec "$(declare -f run_make); run_make \"\$@\"" -)
make+=("${wrapper[@]}" env -u USER -u LOGNAME -u MAKEFLAGS -u MAKELEVEL -u PG_BIN -C "$clone" "${variables[@]}" make)
"${make[@]}" demo < /dev/null
"${make[@]}" test "${@:2}" < /dev/null
