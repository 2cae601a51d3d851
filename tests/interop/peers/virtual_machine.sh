#!/usr/bin/env bash
# virtual_machine.sh COMMAND...: run a command as a systemd service on a machine with cgroup v2.
#
# The machine is emulated by QEMU and has no network device. It sees this machine's files through an
# overlay, so its writes do not reach them. Its kernel is the newest in KVSTORE_KERNEL/boot (default:
# /boot), so a Debian package of one only needs to be unpacked there.
# Exit status: the command's, or 77 if a dependency is missing.
set -euo pipefail

missing() {
  echo "missing: $1"
  exit 77
}

((UID == 0)) || missing root
[ "$(uname -m)" = x86_64 ] || missing "an x86-64 machine"
for program in qemu-system-x86_64 busybox cpio depmod modprobe mkfs.ext4 /lib/systemd/systemd; do
  command -v $program >/dev/null || missing $program
done
kernel=$(compgen -G "${KVSTORE_KERNEL:-}/boot/vmlinuz-*" | sort -V | tail -n 1) ||
  missing "a kernel (Debian: linux-image-amd64)"
release=${kernel##*/vmlinuz-}

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$work"/{initrd/modules,shared,lib/modules}
cp -a --reflink=auto "${KVSTORE_KERNEL:-}/lib/modules/$release" "$work/lib/modules"
depmod --basedir "$work" "$release"
modprobe --dirname "$work" --set-version "$release" --show-depends --all \
  virtio_pci virtio_blk 9pnet_virtio 9p overlay crc32c_generic ext4 |
  awk '$1 == "insmod" && !seen[$2]++ { print $2 }' >"$work/modules"
xargs cp -t "$work/initrd/modules" <"$work/modules"
xargs basename -a <"$work/modules" >"$work/initrd/order"
cp "$(command -v busybox)" "$work/initrd/busybox"

# Containers need a real filesystem: an overlay cannot be the upper layer of another.
mkfs.ext4 -q "$work/disk" 8G >/dev/null
cat >"$work/shared/command" <<END
export PATH=${PATH@Q} HOME=/root TMPDIR=/var/tmp
cd ${PWD@Q} && ip link set lo up && ${*@Q}
echo \$? >/mnt/status
END
cat >"$work/initrd/command.service" <<END
[Unit]
DefaultDependencies=no
SuccessAction=poweroff-immediate
FailureAction=poweroff-immediate
[Service]
Type=oneshot
ExecStart=/bin/bash /mnt/command
StandardOutput=file:/dev/console
END
cat >"$work/initrd/init" <<END
#!/busybox sh
set -e
/busybox mkdir -p /bin /dev /host /disk /root
/busybox --install -s /bin
mount -t devtmpfs dev /dev
for module in \$(cat /order); do insmod /modules/\$module; done
mount -t 9p -o ro,trans=virtio,cache=loose,msize=512000 host /host
mount -t ext4 /dev/vda /disk
mkdir -m 755 /disk/upper /disk/work
mkdir -m 1777 /disk/tmp
mount -t overlay -o lowerdir=/host,upperdir=/disk/upper,workdir=/disk/work root /root
mount --bind /disk/tmp /root/var/tmp
mount -t 9p -o trans=virtio shared /root/mnt
mkdir -p /root/lib/modules
mount --bind /host${work@Q}/lib/modules /root/lib/modules
rm -f /root/.dockerenv  # or systemd would ignore the kernel's command line
cp /command.service /root/etc/systemd/system
exec switch_root /root /lib/systemd/systemd
END
chmod +x "$work/initrd/init"
(cd "$work/initrd" && find . | cpio --quiet -o -H newc) >"$work/initrd.cpio"

# With -icount, the guest's clock follows its instructions, so slow emulation causes no timeouts.
qemu-system-x86_64 -accel tcg -icount shift=0 -cpu Nehalem -m 4G -no-reboot \
  -nodefaults -display none -serial stdio -kernel "$kernel" -initrd "$work/initrd.cpio" \
  -append "console=ttyS0 loglevel=1 panic=-1 mitigations=off systemd.unit=command.service
    systemd.unified_cgroup_hierarchy=1 systemd.show_status=0" \
  -drive "file=$work/disk,format=raw,if=virtio,cache=unsafe" \
  -virtfs local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap \
  -virtfs "local,path=$work/shared,mount_tag=shared,security_model=none" </dev/null
[ -s "$work/shared/status" ] || { echo "the machine stopped before the command ended"; exit 1; }
exit "$(<"$work/shared/status")"
