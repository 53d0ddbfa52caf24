# Usage: boot.sh DIRECTORY NAME ADDRESS GATEWAY SUBNET PODS CONTROLLER...
# The first process of a node, in its own namespaces and cgroups. Killing it is a power cut.
# Unlike a real node, it keeps unflushed writes, shares the machine's kernel and clock, and has only cgroup v1. No kubelet is restarted.
# With the settings of node.py, no NetworkPolicy or AppArmor profile is enforced, and disk pressure evicts no pod.
set -eu
(($$ == 1)) || { echo "this must be the first process of its namespaces" >&2; exit 1; }
directory=$1 name=$2 address=$3 gateway=$4 subnet=$5 pods=$6

for _ in {1..1200}; do ip link show eth0 > /dev/null 2>&1 && break; sleep 0.1; done
hostname "$name"
ip link set lo up
ip link set eth0 up
ip address add "$address/24" dev eth0
ip route add default via "$gateway"
ip route add blackhole "$subnet"
echo 1 > /proc/sys/net/ipv4/ip_forward

mount -t tmpfs none /run
mount --bind "$directory/lib" /var/lib
mount --bind "$directory/logs" /var/log
mount --bind /dev/null /dev/kmsg
umount --lazy /sys/fs/cgroup
mount -t sysfs -o ro none /sys
mount -t tmpfs none /sys/fs/cgroup
for controller in "${@:7}"; do
    mkdir "/sys/fs/cgroup/$controller"
    mount -t cgroup -o "$controller" none "/sys/fs/cgroup/$controller"
done

# These settings belong to the whole machine. The kubelet insists on its own values for six of them, so it gets copies.
for part in vm kernel fs; do mount --bind -o ro /proc/sys/$part /proc/sys/$part; done
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    [[ -e /proc/sys/${setting%=*} ]] || continue
    copy=$(mktemp -p /run)
    echo "${setting#*=}" > "$copy"
    mount --bind "$copy" "/proc/sys/${setting%=*}"
done
mount --make-rshared /  # unshare has made every mount private, so none is shared with the machine

containerd --config "$directory/containerd.toml" >> /var/log/containerd.log 2>&1 &
for _ in {1..1200}; do [[ -S /run/containerd/containerd.sock ]] || sleep 0.1; done
kube-proxy --kubeconfig "$directory/kubeconfig" --proxy-mode nftables --cluster-cidr "$pods" --oom-score-adj 0 \
    --conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0 >> /var/log/proxy.log 2>&1 &
kubelet --config "$directory/kubelet.json" --kubeconfig "$directory/kubeconfig" --node-ip "$address" >> /var/log/kubelet.log 2>&1 &
wait $!
