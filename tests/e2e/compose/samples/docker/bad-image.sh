# https://github.com/containers/podman-compose/issues/626
file <<END
services: {web: {image: Not-Lowercase}}
END
up
file <<END
services: {web: {<<: *app, command: no-such-program}}
END
up
