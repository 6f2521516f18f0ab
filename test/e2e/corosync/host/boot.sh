#!/bin/sh
# The first process of a host, already in its namespaces: boot.sh NAME DIR MANAGER. It reaps orphans, and when it ends,
# the kernel kills all other processes of the host.
set -eu
[ $$ = 1 ] # anywhere else, these mounts would hit the real machine
name=$1 dir=$2 manager=$3
mount --make-rprivate /
hostname "$name"

mount -t proc proc /proc
[ ! -e /proc/sysrq-trigger ] || mount --bind /dev/null /proc/sysrq-trigger
mount --bind -o ro /proc/sys /proc/sys
cat /proc/sys/kernel/random/uuid >"$dir/boot_id"
mount --bind "$dir/boot_id" /proc/sys/kernel/random/boot_id
mount -t sysfs -o ro sysfs /sys

# No watchdog and no disks.
mount -t tmpfs -o mode=755 dev /dev
mknod -m 666 /dev/null c 1 3
mknod -m 666 /dev/zero c 1 5
mknod -m 666 /dev/random c 1 8
mknod -m 666 /dev/urandom c 1 9
ln -s /proc/self/fd /dev/fd
ln -s fd/0 /dev/stdin
ln -s fd/1 /dev/stdout
ln -s fd/2 /dev/stderr
mkdir -m 1777 /dev/shm

mount -t tmpfs -o mode=755 run /run
cd /run
mkdir -p corosync-qdevice corosync-qnetd resource-agents lock systemd/system lab/bin lab/etc lab/work
mkdir -m 700 witness-agent
ln -s "$manager" lab/bin/systemctl
ln -s /bin/false lab/bin/modprobe # the Filesystem resource agent requires the command, even for a bind mount
mount -t overlay -o lowerdir=/etc,upperdir=/run/lab/etc,workdir=/run/lab/work etc /etc
mkdir -p /etc/witnessd
for d in /etc/corosync /etc/witnessd /var/lib /var/log; do
    mount --bind "$dir$d" "$d"
done

cd /
prlimit --rtprio=0 --core=0 setpriv --bounding-set -sys_boot,-sys_module,-sys_rawio,-sys_time,-sys_nice,-mknod -- \
    "$manager" manage-units
exit # keeps the shell from replacing itself with the last command
