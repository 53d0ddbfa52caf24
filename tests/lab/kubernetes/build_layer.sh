# Usage: build_layer.sh LAYER LOWER WHEELS SCRIPT, in new mount, network and PID namespaces.
# Runs SCRIPT in an overlay of the directories LOWER, and packs its changes as LAYER.tar.
set -eu
(($$ == 1)) || { echo "this must be the first process of its namespaces" >&2; exit 1; }
layer=$1 root=$1.root
mkdir "$root" "$layer.work"
mount -t overlay overlay -o "lowerdir=$2,upperdir=$layer,workdir=$layer.work" "$root"
mount -t tmpfs none "$root/tmp"
mkdir "$root/tmp/wheels"
mount --bind -o ro "$3" "$root/tmp/wheels"
env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin PIP_NO_INDEX=1 PIP_FIND_LINKS=/tmp/wheels chroot "$root" bash -ec "$4"
umount --recursive "$root"
rm -rf "$layer/source" "$layer/root"
tar -cf "$layer.tar" -C "$layer" .
