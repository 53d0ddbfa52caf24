#!/bin/bash
# Boots systemd as PID 1 in private namespaces, with only the units that a test writes.
# Unlike on a host, no D-Bus, polkit or journald runs, and the caller is root, so nothing is ever denied. The units have no default
# dependencies, and so no order at shutdown. The hosts of tests/lab/installation/debian boot fully.
set -eu
[ "$$" = 1 ] || { echo "this is for a namespace of its own" >&2; exit 1; }
mount --make-rprivate /
mount -t proc proc /proc
mount -t tmpfs tmpfs /run
umount --lazy /sys/fs/cgroup
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mkdir -p /run/systemd/system
printf '[Unit]\nDefaultDependencies=no\n' > /run/systemd/system/only.target
exec env container=lab /lib/systemd/systemd --system --unit=only.target --show-status=no
