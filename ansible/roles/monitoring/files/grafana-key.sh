#!/bin/sh
# Download the key of Grafana's package repository, and print "changed" if it is new. Needs root.
#
#   grafana-key.sh [REPOSITORY]
#
# Without an argument, renew the key of the repository that a playbook has added, if any: it expires every two years.
# apt downloads it, because get_url of ansible-core 2.14 cannot use HTTPS on Python 3.12.
set -eu
KEY=/etc/apt/keyrings/steersman-grafana.asc
SOURCE=/etc/apt/sources.list.d/steersman-grafana.list

repository=${1:-$([ ! -e $SOURCE ] || awk '$1 == "deb" { print $3; exit }' $SOURCE)}
[ -n "$repository" ] || exit 0
install -d -m 755 "${KEY%/*}"
trap 'rm -f $KEY.new' EXIT
rm -f $KEY.new # apt would resume it
/usr/lib/apt/apt-helper -o APT::Sandbox::User=root -o Acquire::Retries=3 download-file "$repository/gpg-full.key" $KEY.new >&2
if ! grep -q 'END PGP PUBLIC KEY BLOCK' $KEY.new; then
  echo "$repository/gpg-full.key is not a PGP key" >&2
  exit 1
fi
if ! cmp -s $KEY.new $KEY; then
  chmod 644 $KEY.new
  mv $KEY.new $KEY
  echo changed
fi
