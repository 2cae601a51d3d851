#!/usr/bin/env bash
# own_network.sh COMMAND...: as root, run a command with a network and mounts of its own.
KVSTORE_OWN_NETWORK=1 exec unshare --net --mount bash -euc '
  mkdir -p /run/netns
  mount -t tmpfs own /run/netns
  # sysfs shows the network of the mounting process. The cgroups below it must stay.
  mkdir /run/netns/sys
  mount -t sysfs own /run/netns/sys
  mount --rbind /sys/fs/cgroup /run/netns/sys/fs/cgroup
  mount --move /run/netns/sys /sys
  rmdir /run/netns/sys
  ip link set lo up
  exec "$@"' - "$@"
