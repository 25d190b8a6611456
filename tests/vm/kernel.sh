#!/usr/bin/env bash
# Test optional kernel features: IPVS, WireGuard, project quotas, NFS, and booting without the memory controller.
# Also cut the power while databases write to volumes, and while failover copies change.
# `./check kernel` installs its packages and runs it. Arguments go to pytest in the guest.
# QEMU boots Debian's kernel on this machine's files, which the guest cannot change. It has no network. The kernel is kept in
# build/guest.
# SELinux gets a boot of its own, as does a whole lab with WireGuard.
# STEERSMAN_GUESTS=selinux runs only that boot. `home-nodes` and `cloud-nat` boot installed hosts behind routers, and
# `public-servers` and `public-playbook` boot hosts with public addresses.
set -euo pipefail
cd "$(dirname "$0")/../.."
[ "$(id -u)" = 0 ] || { echo "check-kernel: building the guest needs root: run it with sudo" >&2; exit 1; }
scripts/setup --dev

guest=$PWD/build/guest
unpack() { # unpack DIRECTORY PACKAGE...: installing would add a kernel and an NFS server to this machine
  [ -d "$guest/$1" ] || (cd "$guest" && apt-get download -qq "${@:2}" &&
    for package in ./*.deb; do dpkg -x "$package" "$1.new"; done && rm ./*.deb && mv "$1.new" "$1")
}
mkdir -p "$guest"
unpack kernel "$(apt-cache depends linux-image-amd64 | awk '/Depends: linux-image/ {print $2}')"
unpack tools nfs-common nfs-kernel-server libnfsidmap1 libevent-core-2.1-7 libwrap0 secilc libsepol2
release=$(ls "$guest/kernel/lib/modules")
[ -e "$guest/kernel/lib/modules/$release/modules.dep" ] || depmod -b "$guest/kernel" "$release"

start=$(mktemp -d)
trap 'rm -rf "$start"' EXIT
cp "$(command -v busybox)" "$start"
modules=$(modprobe -d "$guest/kernel" -S "$release" --show-depends -a virtio_pci 9pnet_virtio 9p overlay |
  awk '$1 == "insmod" && !seen[$2]++ {print $2}')
xargs cp -t "$start" <<<"$modules"
cat >"$start/tests" <<END
export PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root
mount -t proc proc /proc; mount -t sysfs sys /sys; mount -t devtmpfs dev /dev; mount -t tmpfs run /run
mount -t cgroup2 none /sys/fs/cgroup; mount -t tmpfs tmp /tmp
mkdir -p /lib/modules/$release; cp ${guest@Q}/kernel/lib/modules/$release/modules.* /lib/modules/$release # for bare hosts
mount --bind ${guest@Q}/kernel/lib/modules /lib/modules
tar -C ${guest@Q}/tools -c . | tar -C / -x --keep-directory-symlink; touch /etc/exports /var/lib/nfs/etab
modprobe -a loop quota_v2 nfsd
ip link set lo up
cd ${PWD@Q}
run_tests() {
  STEERSMAN_OFFLINE=1 .venv/bin/python -m pytest -v -p no:cacheprovider --basetemp=/run/tests "\$@" ${*@Q}
  echo "pytest ended with \$?"
}
run_layout() {
  modprobe -a virtio_blk ext4 wireguard
  mkdir -p /var/lib/steersman /var/cache/steersman /dev/pts /dev/shm; mount -t devpts pts /dev/pts
  mount /dev/vda /var/lib/steersman; mount --bind /var/lib/steersman/cache /var/cache/steersman
  STEERSMAN_UNPACKED_RELEASE=/var/lib/steersman/release run_tests --capture=no --exitfirst "\$1"
}
case \$suite in # the kernel passes its unknown arguments on as environment variables
  features)
    run_tests tests/integration/net/test_proxymodes.py tests/integration/volumes/test_guest.py \
      tests/integration/runtime/test_guest.py tests/integration/net/test_guest.py \
      tests/integration/net/test_guest_nat.py -k 'ipvs or guest' ;;
  selinux)
    mount -t securityfs none /sys/kernel/security; mount -t selinuxfs none /sys/fs/selinux
    run_tests tests/integration/runtime/test_guest_selinux.py ;;
  wireguard)
    mkdir -p /var/lib/steersman /dev/pts /dev/shm; mount -t tmpfs labs /var/lib/steersman; mount -t devpts pts /dev/pts
    run_tests tests/e2e/network/test_guest_wireguard.py ;;
  home-nodes) run_layout tests/provisioning/layouts/test_guest_home_nodes.py ;;
  cloud-nat) run_layout tests/provisioning/layouts/test_guest_cloud_nat.py ;;
  public-servers) run_layout tests/provisioning/layouts/test_guest_public_servers.py ;;
  public-playbook) run_layout tests/provisioning/layouts/test_guest_public_playbook.py ;;
  power)
    modprobe -a virtio_blk ext4 xfs
    timeout 900 .venv/bin/python -m tests.vm.powercut ;;
  failover)
    modprobe -a virtio_blk ext4 btrfs
    timeout 900 .venv/bin/python -m tests.vm.failovercut ;;
esac
busybox poweroff -f
END
cat >"$start/init" <<END
#!/busybox sh
for module in $(xargs -n1 basename <<<"$modules" | xargs); do /busybox insmod /\$module; done
/busybox mkdir /machine /changes /new
/busybox mount -t 9p -o trans=virtio,ro,cache=loose,msize=512000 machine /machine
/busybox mount -t tmpfs changes /changes
/busybox mkdir /changes/upper /changes/work
/busybox mount -t overlay -o lowerdir=/machine,upperdir=/changes/upper,workdir=/changes/work root /new
/busybox cp /tests /new/guest-tests
exec /busybox switch_root /new /bin/bash /guest-tests
END
chmod +x "$start/init"
(cd "$start" && find . | busybox cpio -o -H newc) >"$guest/initrd"

for suite in ${STEERSMAN_GUESTS:-features selinux wireguard power failover}; do
  arguments="console=ttyS0 quiet panic=-1 mitigations=off norandmaps cgroup_disable=memory suite=$suite"
  [ "$suite" != selinux ] || arguments+=" security=selinux"
  qemu=(qemu-system-x86_64 -cpu Nehalem -m 3072 -nic none -display none -serial stdio -no-reboot
    -kernel "$guest/kernel/boot/vmlinuz-$release" -initrd "$guest/initrd" -append "$arguments"
    -virtfs "local,path=/,mount_tag=machine,security_model=none,readonly=on,multidevs=remap")
  if [[ $suite =~ ^(home-nodes|cloud-nat|public-.*)$ ]]; then
    .venv/bin/python -m tests.provisioning.layouts.guest_disk "$start/disk"
    # The guest's clock counts instructions, so that several hosts on one emulated CPU keep their time limits.
    qemu+=(-m 4096 -icount shift=0 -device virtio-rng-pci -drive "file=$start/disk,if=virtio,format=raw,cache=unsafe")
  fi
  if [ "$suite" = power ] || [ "$suite" = failover ]; then
    .venv/bin/python -m "tests.vm.${suite}cut" "${qemu[@]}" | tee "build/check-kernel-$suite.log"
    continue
  fi
  "${qemu[@]}" </dev/null | tee "build/check-kernel-$suite.log"
  grep -q '^pytest ended with 0' "build/check-kernel-$suite.log"
done
