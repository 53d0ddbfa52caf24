#!/usr/bin/env bash
# first_run.sh CONDITION [ARGUMENT...]: runs `make demo` and `make test ARGUMENT...` as a new user would. It needs root.
# They run in a new clone of HEAD, in a path with a space and with a new HOME. They must leave no process running.
# FIRST_RUN_CONSUL names a Consul program to put into the empty cache, as `make consul` would.
set -euo pipefail
condition=${1:-}
repository=$(realpath "$(dirname "$0")/../..")
directory=$(mktemp -d /var/tmp/q-first-run-XXXXXX)
trap 'rm -rf --one-file-system "$directory"' EXIT
chmod 755 "$directory"
home=$directory/home
clone="$home/my projects/quorate"
root=  # the directory that the commands see as /
wrapper=()
variables=()
docker_capabilities=+chown,+dac_override,+fowner,+fsetid,+kill,+setgid,+setuid,+setpcap,+net_bind_service,+net_raw,+sys_chroot,+mknod
docker_capabilities+=,+audit_write,+setfcap

# uv would fetch Python from a site that a test machine may not reach.
install_python() {
    micromamba create --quiet --yes --prefix "$home/python" --override-channels --channel conda-forge "$@" "python=$(< "$clone/.python-version")" > /dev/null
}

git clone --quiet --no-hardlinks "$repository" "$clone"
if [[ -n ${FIRST_RUN_CONSUL:-} ]]; then
    install -D "$FIRST_RUN_CONSUL" "$home/.cache/quorate/bin/consul"
fi
case $condition in
    container)  # a minimal Debian 13 with Docker's default capabilities, without ::1, and with /tmp mounted noexec; needs debootstrap
        root=$directory/root
        env -C "$repository" .venv/bin/python - "$root" <<'END'
import sys
from pathlib import Path
from tests.install.debian import host_mirrors, make_tree

root = Path(sys.argv[1])
make_tree(root, "trixie", "git", "make", "python3-venv", "ca-certificates")
(root / "etc/apt/sources.list").write_text(f"deb {host_mirrors()[0]} trixie main\n")
END
        cp --parents --dereference /etc/resolv.conf /etc/hosts /etc/ssl/certs/ca-certificates.crt "$root"
        echo "::1 localhost" >> "$root/etc/hosts"  # Docker writes this even where IPv6 is disabled
        install_python --relocate-prefix /home/user/python
        mv "$home" "$root/home/user"
        chmod 700 "$root/home/user"
        clone=/home/user${clone#"$home"}
        home=/home/user
        wrapper=(chroot "$root" setpriv --inh-caps -all --bounding-set "-all,$docker_capabilities")
        variables+=(PATH=/usr/sbin:/usr/bin PYTHON=/home/user/python/bin/python3)
        ;;
    user)
        chown -R nobody: "$home"
        wrapper=(setpriv --reuid nobody --regid nogroup --clear-groups)
        variables+=(PATH=/usr/local/bin:/usr/bin:/bin)
        ;;
    conda)
        install_python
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

# run_make ROOT COMMAND...: runs in new namespaces.
run_make() {
    local root=$1 process
    if [[ -n $root ]]; then
        mount --bind "$root" "$root"
        mount -t proc proc "$root/proc"
        mount -t sysfs -o ro sys "$root/sys"
        mount --rbind /dev "$root/dev"
        mount -t tmpfs -o noexec,nosuid tmp "$root/tmp"
    fi
    mount -t tmpfs -o size=64m,noexec shm "$root/dev/shm"  # as in Docker
    "${@:2}"
    for process in /proc/[0-9]*; do
        if [[ $process != /proc/1 && $process != "/proc/$$" && -e $process/exe ]]; then
            echo "first_run.sh: still running: $(tr '\0' ' ' < "$process/cmdline")" >&2
            return 1
        fi
    done
}

# Process 1 is `timeout`, which reaps no orphans, like the `sleep` of many containers.
make=(unshare --mount --pid --fork --kill-child --mount-proc timeout --foreground 25m bash -ec "$(declare -f run_make); run_make \"\$@\"" -)
make+=("$root" "${wrapper[@]}" env -u USER -u LOGNAME -u MAKEFLAGS -u MAKELEVEL -u PG_BIN -u XDG_CACHE_HOME -C "$clone")
make+=(HOME="$home" "${variables[@]}" make)
if [[ $condition == container ]]; then  # IPv6 can be disabled only in a new network namespace, from which nothing can be downloaded
    "${make[@]}" ready < /dev/null
    make=(unshare --net sh -ec 'echo 1 > /proc/sys/net/ipv6/conf/all/disable_ipv6; ip link set lo up; exec "$@"' - "${make[@]}")
fi
"${make[@]}" demo < /dev/null
"${make[@]}" test "${@:2}" < /dev/null
