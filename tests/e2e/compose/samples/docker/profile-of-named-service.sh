# https://github.com/containers/podman-compose/issues/930
file <<END
services: {web: *app, debug: {<<: *app, profiles: [debug]}}
END
up debug; inside debug 'echo debug runs'
