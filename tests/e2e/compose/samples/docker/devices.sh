# These are other names of harmless devices, with numbers that a container may not use by default.
mkdir -p dev/card/sub dev/by-id dev/empty
mknod -m 660 dev/card/first c 10 229; chown 0:44 dev/card/first
mknod -m 666 dev/card/sub/second c 10 229
ln -s /dev/fuse dev/by-id/usb-FTDI_P1-if00-port0
file <<END
services:
  none: {<<: *app}
  same: {<<: *app, devices: [/dev/fuse]}
  link: {<<: *app, devices: ["$PWD/dev/by-id/usb-FTDI_P1-if00-port0:/dev/ttyACM0"]}
  directory: {<<: *app, devices: ["$PWD/dev/card:/dev/dri"]}
  reader: {<<: *app, devices: [{source: /dev/fuse, target: /dev/in/fuse, permissions: r}]}
  privileged: {<<: *app, privileged: true, devices: ["$PWD/dev/by-id/usb-FTDI_P1-if00-port0:/dev/ttyACM0"]}
  missing: {<<: *app, profiles: [bad], devices: [/dev/ttyMISSING0]}
  empty: {<<: *app, profiles: [bad], devices: ["$PWD/dev/empty:/dev/dri"]}
  file: {<<: *app, profiles: [bad], devices: ["$PWD/compose.yaml:/dev/file"]}
END
up --wait
device() {
  echo "$1:"
  inside "$1" "stat -c '%n %F %t:%T %a %u:%g' $2; (: <$2) && echo readable; (: >$2) && echo writable"
}
inside none 'test -e /dev/fuse || mknod /tmp/fuse c 10 229'; device none /tmp/fuse
device same /dev/fuse
device link /dev/ttyACM0
device directory /dev/dri/first; device directory /dev/dri/sub/second
device reader /dev/in/fuse
device privileged /dev/ttyACM0
compose run --rm -T same stat -c %t:%T /dev/fuse
for service in missing empty file; do up $service; done
services running
