#!/usr/bin/env bash
# world.sh DIRECTORY COMMAND...: run a command on an in-memory overlay of this machine's files.
#
# Start it in new mount, network and PID namespaces. DIRECTORY must be empty. Only writes to the
# directory KVSTORE_CONFORMANCE_LOGS persist.
set -euo pipefail
files=$1
shift
here=$PWD

mount -t tmpfs -o mode=755 written "$files"
mkdir "$files"/{written,work,whole}
whole=$files/whole
mount -t overlay -o "lowerdir=/,upperdir=$files/written,workdir=$files/work" whole "$whole"
mount --make-unbindable "$files"
# The overlay covers only the root file system; mount the others into it, outermost first.
while read -r place; do
  case $place/ in
    / | // | /proc/* | /sys/* | "$files"/* | /run/netns/*) ;;
    *) mountpoint -q "$whole$place" || mount --rbind "$place" "$whole$place" ;;
  esac
done < <(awk '{print $2}' /proc/mounts | sort -u)
mount -t proc proc "$whole/proc"
mount -t sysfs sys "$whole/sys" # sysfs shows the network namespace that mounts it
mount --rbind /sys/fs/cgroup "$whole/sys/fs/cgroup"
mkdir -p "$whole/run/netns"
mount -t tmpfs networks "$whole/run/netns"
mount --bind "$KVSTORE_CONFORMANCE_LOGS" "$whole$KVSTORE_CONFORMANCE_LOGS"

mkdir "$whole/before"
cd "$whole"
pivot_root . before
umount --lazy /before
rmdir /before
ip link set lo up
cd "$here"
"$@" # not by exec: this shell takes leave of processes whose parents have ended
