# Usage: import_images.sh DIRECTORY FILE..., in new mount, network and PID namespaces.
# Imports the files, which form an image archive, into the containerd root DIRECTORY/store.
set -euo pipefail
(($$ == 1)) || { echo "this must be the first process of its namespaces" >&2; exit 1; }
cd "$1"
mount -t tmpfs none /run
printf 'version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]\n' > /run/containerd.toml
containerd --config /run/containerd.toml --root "$PWD/store" > containerd.log 2>&1 &
for _ in {1..600}; do [[ -S /run/containerd/containerd.sock ]] || sleep 0.2; done
tar -c "${@:2}" | ctr --namespace k8s.io images import -
kill $!
wait
