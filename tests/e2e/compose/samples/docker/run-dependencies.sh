# https://github.com/containers/podman-compose/issues/312
file <<END
services: {db: *app, other: *app, tool: {<<: *app, depends_on: [db]}}
END
compose run --rm -T tool echo ran; services running
