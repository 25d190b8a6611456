#!/bin/sh
# Run on a host that leaves the cluster: end Steersman's containers and processes, undo its network, and remove its files.
# `steer cluster uninstall` and drain-and-remove-node.yml run it. It needs no release, so it works on a host of any version.
#   leave.sh DATA ETC HOME [keep-volumes]
set -eu
export PATH="$PATH:/usr/local/sbin:/usr/sbin:/sbin"
data=$1 etc=$2 home=$3 volumes=${4:-}
units=/etc/systemd/system
ours() { ctr --namespace steersman "$@"; }
mounts_below() { # the deepest first
  set -- "$(readlink -m "$1")"
  findmnt --raw --noheadings --output TARGET | sort -r | while read -r encoded; do
    mount=$(env printf %b "$encoded")
    case $mount in "$1"/*) printf '%s\n' "$mount" ;; esac
  done
}

for unit in steersman-control.service steersman-node.service steersman-clock.timer; do
  [ ! -e $units/$unit ] || systemctl disable --quiet --now $unit
done
# Envoy, the DNS server and the standby process outlive the agent.
for cgroup in /sys/fs/cgroup /sys/fs/cgroup/systemd; do
  find $cgroup/system.slice/steersman-node.service -name cgroup.procs -exec cat {} + 2>/dev/null | xargs -r kill -KILL || true
done
if systemctl is-active --quiet containerd; then
  ours tasks list --quiet | while read -r container; do ours tasks delete --force "$container" >/dev/null 2>&1 || true; done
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
  for directory in "$data/node" "$data/volumes" /var/lib/kubelet; do
    mounts_below "$directory" | while IFS= read -r mount; do umount --lazy "$mount" || ! mountpoint --quiet "$mount"; done
  done
  for directory in /var/log/pods /var/log/containers; do
    ! mountpoint --quiet $directory || umount --lazy $directory
  done
  # The agent has mounted this directory on itself. A disk of its own stays.
  ! findmnt --noheadings --output FSROOT /var/lib/kubelet | tail -n 1 | grep -q '/kubelet$' || umount --lazy /var/lib/kubelet
fi
# The loop devices of block volumes. Those of mounted volumes are detached automatically.
losetup --list --noheadings --output NAME,AUTOCLEAR,BACK-FILE |
  awk -v volumes="$(readlink -m "$data/volumes")/" '$2 == 0 && index($3, volumes) == 1 { print $1 }' | xargs -r -n 1 losetup --detach
for link in /sys/class/net/st-*; do
  [ ! -e "$link" ] || ip link delete "${link##*/}" || [ ! -e "$link" ]
done

# The agent's rule in the host's firewall. iptables goes first, because its tables must not be edited with nft.
rule='steersman: accept cluster traffic'
backends=iptables-nft
! grep -qsx filter /proc/net/ip_tables_names || backends="$backends iptables-legacy"
for iptables in $backends; do
  "$iptables" -S 2>/dev/null | sed -n "/$rule/s/^-A/-D/p" | xargs -r -L 1 "$iptables" --wait
done
if command -v nft >/dev/null; then
  nft list tables | grep -E '^table [a-z0-9]+ steersman' | while read -r _ family name; do nft delete table "$family" "$name"; done
  nft --handle --terse list ruleset 2>/dev/null |
    awk -v rule="$rule" '$1 == "table" { table = $2 " " $3 } $1 == "chain" { chain = $2 } index($0, rule) { print "delete rule", table, chain, "handle", $NF }' |
    nft --file -
fi
[ ! -e "$etc/firewall" ] || sh "$etc/firewall" >/dev/null || true # closes the ports that the installer opened

rm -f /etc/modules-load.d/steersman.conf /etc/sysctl.d/90-steersman.conf /etc/chrony/conf.d/steersman.conf
# These directories may be disks of their own, and DATA also holds the labs of this machine.
[ "$volumes" = keep-volumes ] && volumes= || volumes=$data/volumes
for directory in "$data"/control "$data"/control.before-* "$data"/node "$volumes"; do
  [ -d "$directory" ] || continue
  if [ -n "$(mounts_below "$directory")" ]; then
    echo "$directory was not deleted, because something is mounted in it: unmount that, and try again" >&2
    exit 1
  fi
  find "$directory/" -xdev -mindepth 1 -delete
  rmdir "$directory" 2>/dev/null || true
done
rm -f $units/steersman-*.service $units/steersman-clock.timer
systemctl daemon-reload
systemctl reset-failed 'steersman-*' || true
# The programs go last, so that a run that fails can be repeated.
for program in steer steer-control steer-node; do
  [ "$(readlink /usr/local/bin/$program)" != "$home/current/bin/$program" ] || rm /usr/local/bin/$program
done
rm -rf "$home/releases" "$home/current" "$home/previous" "$etc/pki" "$etc/node" /run/steersman-installer/restart-*
(cd "$etc" 2>/dev/null && rm -f cluster first-start no-agent firewall autoscaler.yaml) || true # the administrator's files stay
rmdir "$home" "$etc" "$data/volumes" "$data/shared" "$data" 2>/dev/null || true
userdel steersman 2>/dev/null || true
