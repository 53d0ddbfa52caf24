# Boots a Debian tree with a real systemd, inside a host of the lab. hosts.py sets the variables.
# The system cannot set the clock, load modules, or write to /proc/sys and /sys. Its changes go to $DISK and survive a reboot.
set -eu
[ "$(readlink /proc/self/ns/mnt)" != "$OUTER_MOUNTS" ] || { echo "only for a host of the lab" >&2; exit 1; }
if [ $$ != 1 ]; then
    echo $$ > "$CGROUP/cgroup.procs"
    exec unshare --pid --fork --mount --cgroup sh "$0"
fi

mkdir -p "$DISK/upper" "$DISK/work" "$DISK/root"
mount -t overlay overlay -o "lowerdir=$TREE,upperdir=$DISK/upper,workdir=$DISK/work" "$DISK/root"
cd "$DISK/root"

if [ ! -e etc/lab-host ]; then
    touch etc/lab-host
    echo "$FULL_NAME" > etc/hostname
    printf '127.0.0.1 localhost\n%s\n' "$HOSTS" > etc/hosts
    : > etc/resolv.conf
    tr -d - < /proc/sys/kernel/random/uuid > etc/machine-id
    rm -f usr/sbin/policy-rc.d etc/systemd/system/timers.target.wants/*
    for unit in $DISABLED; do rm -f etc/systemd/system/*.wants/"$unit".service; done
    ln -s /dev/null etc/systemd/system/console-getty.service
    install -m 755 "$CONSUL" usr/bin/consul
    install -m 644 "$CONSUL_UNIT" usr/lib/systemd/system/consul.service
    mkdir etc/consul.d opt/consul
    echo 'data_dir = "/opt/consul"' > etc/consul.d/consul.hcl
    echo CHECKPOINT_DISABLE=1 > etc/consul.d/consul.env  # the package's is empty; this keeps Consul from looking for updates
    cp "$SUBSCRIBE" etc/subscribe.sh
    for directory in usr/lib/systemd/system/quorate-agent.service.d usr/lib/systemd/system/quorate-agent@.service.d; do
        mkdir $directory
        printf '[Service]\nExecStartPre=+sh /etc/subscribe.sh %s\n' "$PAGER_URL" > $directory/pager.conf
    done
    chroot . useradd --system --user-group consul
    chroot . chown -R consul: etc/consul.d opt/consul
fi
hostname "$FULL_NAME"

mkdir -p "$SHARED"
mount --bind "$SHARED" mnt
mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount --bind /proc/sys/kernel/random/boot_id proc/sys/kernel/random/boot_id
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs run
mount -t tmpfs -o mode=755 tmpfs dev
for device in null zero full random urandom tty; do
    touch dev/$device
    mount --bind /dev/$device dev/$device
done
touch dev/console
mount --bind "$CONSOLE" dev/console
mkdir dev/pts dev/shm
mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
mount -t tmpfs tmpfs dev/shm

mkdir -p .outer
pivot_root . .outer
umount --lazy /.outer
exec env -i container=lab setpriv --bounding-set=-sys_time,-sys_module,-sys_rawio,-wake_alarm,-syslog /usr/lib/systemd/systemd
