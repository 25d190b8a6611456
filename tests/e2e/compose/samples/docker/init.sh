# https://github.com/containers/podman-compose/issues/181
file <<END
services: {web: {<<: *app, init: true}}
END
up; inside web 'grep -c serve /proc/1/comm'
