#!/bin/sh
# Run on a host that leaves the cluster: end Steersman's containers and processes, undo its network, and remove its files.
# `steer cluster uninstall` and drain-and-remove-node.yml run it. It needs no release, so it works on a host of any version.
# It removes things by their exact names, because the administrator's may have similar ones. It can be repeated after a failure.
#   leave.sh DATA ETC HOME [keep-volumes]
set -eu
export PATH="$PATH:/usr/local/sbin:/usr/sbin:/sbin"
data=$1 etc=$2 home=$3 volumes=${4:-}
units=/etc/systemd/system
ours() { ctr --namespace steersman "$@"; }
# Listings are assigned to variables, because a pipeline would hide their failure.
mounts_below() { # the deepest first
  parent=$(readlink -m "$1") && table=$(findmnt --raw --noheadings --output TARGET) || return
  table=$(printf '%s\n' "$table" | sort -r) || return
  printf '%s\n' "$table" | while read -r encoded; do
    case $encoded in *\\*) mount=$(env printf %b "$encoded") || exit ;; *) mount=$encoded ;; esac
    case $mount in "$parent"/*) printf '%s\n' "$mount" ;; esac
  done
}

for unit in steersman-control.service steersman-node.service steersman-clock.timer; do
  [ ! -e $units/$unit ] || systemctl disable --quiet --now $unit
done
# Envoy, the DNS server and the standby process outlive the agent.
for cgroup in /sys/fs/cgroup /sys/fs/cgroup/systemd; do
  # shellcheck disable=SC2038  # xargs gets process IDs, not file names
  find $cgroup/system.slice/steersman-node.service -name cgroup.procs -exec cat {} + 2>/dev/null | xargs -r kill -KILL || true
done
# Containers outlive containerd, which is needed to stop them.
[ ! -d "$data/node" ] || systemctl start containerd || [ ! -d /run/containerd/io.containerd.runtime.v2.task/steersman ] || {
  echo "the containers cannot be stopped without containerd: start it or reboot this host, and try again" >&2
  exit 1
}
if systemctl is-active --quiet containerd; then
  tasks=$(ours tasks list --quiet)
  for container in $tasks; do ours tasks delete --force "$container" >/dev/null 2>&1 || true; done
  ours containers list --quiet | while read -r container; do ours containers delete "$container" || true; done
  ours leases list --quiet | while read -r lease; do ours leases delete "$lease" >/dev/null || true; done
  ours images list --quiet | while read -r image; do ours images delete --sync "$image" >/dev/null || true; done
  ctr namespaces remove steersman >/dev/null 2>&1 || true
fi
[ ! -e $units/steersman-pods.service ] || systemctl stop steersman-pods

# Shared storage holds other nodes' data too, so it is unmounted before anything is deleted.
shared=var-lib-steersman-shared.mount
if [ -e $units/$shared ]; then
  systemctl disable --quiet --now $shared
  rm $units/$shared
fi
# Pods' volumes and namespaces are mounts.
if [ -d "$data/node" ]; then
  # An agent that was stopped during a container's start leaves peers of the host's mounts, which must stay mounted.
  for pin in "$data"/node/startpins/*/*; do
    ! mountpoint --quiet "$pin" || mount --make-rslave "$pin"
  done
  for directory in "$data/node" "$data/volumes" /var/lib/kubelet; do
    mounts=$(mounts_below "$directory")
    [ -n "$mounts" ] || continue
    printf '%s\n' "$mounts" | while IFS= read -r mount; do umount --lazy "$mount" || ! mountpoint --quiet "$mount" || exit; done
  done
  for directory in /var/log/pods /var/log/containers; do
    ! mountpoint --quiet $directory || umount --lazy $directory
  done
  # The agent has mounted this directory on itself. A disk of its own stays.
  ! findmnt --noheadings --output FSROOT /var/lib/kubelet | tail -n 1 | grep -q '/kubelet$' || umount --lazy /var/lib/kubelet
fi
# The loop devices of block volumes. Those of mounted volumes are detached automatically.
# Those of a lab on this machine show the same directory, but their files do not exist here.
parent=$(readlink -m "$data/volumes")
devices=$(losetup --list --noheadings --output NAME,AUTOCLEAR,BACK-FILE)
printf '%s\n' "$devices" | while read -r device autoclear file; do
  case $autoclear$file in 0"$parent"/*) [ ! -e "$file" ] || losetup --detach "$device" ;; esac
done
for link in /sys/class/net/st-*; do
  case ${link##*/st-} in
  br0 | vx0 | wg[01] | probe[01]) ;;
  *[!0-9a-f]*) continue ;;
  ????????????) ;; # a pod's
  *) continue ;;
  esac
  [ ! -e "$link" ] || ip link delete "${link##*/}" || [ ! -e "$link" ]
done

# The blackhole routes of encryption, and the rules that keep a VPN from capturing the cluster's ranges.
for family in -4 -6; do
  ip $family route show type blackhole 2>/dev/null | awk '/ proto 83( |$)/ { print $2 }' | xargs -r -L 1 ip $family route delete proto 83 blackhole
  ip $family rule show 2>/dev/null | awk '/ proto 83( |$)/ { print $1 + 0 }' | xargs -r -L 1 ip $family rule delete protocol 83 priority
done

# The IPv6 addresses of load balancers.
ip -6 neigh show proxy 2>/dev/null | awk '/ proto 83( |$)/ { print $1, $2, $3 }' | xargs -r -L 1 ip -6 neigh delete proxy

# The agent's rule in the host's firewall. iptables goes first, because its tables must not be edited with nft.
rule='steersman: accept cluster traffic'
backends="iptables-nft ip6tables-nft"
for ip in ip ip6; do
  ! grep -qsx filter /proc/net/${ip}_tables_names || backends="$backends ${ip}tables-legacy"
done
for iptables in $backends; do
  "$iptables" -S 2>/dev/null | sed -n "/$rule/s/^-A/-D/p" | xargs -r -L 1 "$iptables" --wait
done
if tables=$(nft list tables 2>/dev/null); then # a control host may have no nftables
  echo "$tables" | sed -En 's/^table (ip|ip6|bridge) steersman(-firewall)?$/delete &/p' | nft --file -
  nft --handle --terse list ruleset 2>/dev/null |
    awk -v rule="$rule" '$1 == "table" { table = $2 " " $3 } $1 == "chain" { chain = $2 } index($0, rule) { print "delete rule", table, chain, "handle", $NF }' |
    nft --file -
fi
[ ! -e "$etc/firewall" ] || sh "$etc/firewall" >/dev/null || true # closes the ports that the installer opened

rm -f /etc/modules-load.d/steersman.conf /etc/sysctl.d/90-steersman.conf /etc/chrony/conf.d/steersman.conf /etc/needrestart/conf.d/steersman.conf \
  /etc/NetworkManager/conf.d/steersman.conf /etc/systemd/network/00-steersman.network /etc/systemd/networkd.conf.d/steersman.conf
rm -f /etc/needrestart/restart.d/steersman-node.service
for dropins in $units/chrony.service.d $units/chronyd.service.d; do
  rm -f "$dropins/steersman.conf"
  rmdir "$dropins" 2>/dev/null || true
done
[ -e /etc/needrestart/needrestart.conf ] || rmdir /etc/needrestart/conf.d /etc/needrestart/restart.d /etc/needrestart 2>/dev/null || true
# These directories may be disks of their own, and DATA also holds the labs of this machine.
[ "$volumes" = keep-volumes ] && volumes= || volumes=$data/volumes
for directory in "$data"/control "$data"/control.before-* "$data"/node "$volumes"; do
  [ -d "$directory" ] || continue
  mounts=$(mounts_below "$directory")
  if [ -n "$mounts" ]; then
    echo "$directory was not deleted, because something is mounted in it: unmount that, and try again" >&2
    exit 1
  fi
  find "$directory/" -mindepth 1 -delete  # not -xdev, which would skip the Btrfs subvolumes that a pod has made
  rmdir "$directory" 2>/dev/null || true
done
rm -rf "$etc/pki" "$etc/node" /run/steersman-installer/restart-* /run/steersman-installer/backup
# A user with another home directory was not created by the installer.
! grep -q "^steersman:.*:$data:[^:]*\$" /etc/passwd || userdel steersman || true
systemctl reset-failed steersman-control steersman-node steersman-pods steersman-clock 2>/dev/null || true
# A repeated run finds the directories through the units, and needs the programs, so these go last.
rm -f "$etc/cluster" "$etc/first-start" "$etc/no-agent" "$etc/firewall" "$etc/move.json" "$etc/autoscaler.yaml" "$home/upgrade.json" \
  $units/steersman-clock.timer $units/steersman-clock.service $units/steersman-pods.service \
  $units/steersman-node.service $units/steersman-control.service "$etc/uninstall.json"
systemctl daemon-reload
links=
for program in steer-control steer-node steer; do
  [ -L /usr/local/bin/$program ] || continue
  target=$(readlink /usr/local/bin/$program)
  [ "$target" != "$home/current/bin/$program" ] || links="$links /usr/local/bin/$program"
done
# A release without its file VERSION is not taken for a complete one.
# shellcheck disable=SC2086
rm -rf $links "$home/current" "$home/previous" "$home"/releases/*/VERSION "$home/releases"
rmdir "$home" "$etc" "$data/volumes" "$data/shared" "$data" 2>/dev/null || true # the administrator's files stay
