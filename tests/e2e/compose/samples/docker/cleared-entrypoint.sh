# https://github.com/containers/podman-compose/issues/1546
file <<END
services: {tool: {image: cases.test/entrypoint, entrypoint: [echo, original]}}
END
compose run --rm -T --entrypoint '' tool echo cleared; compose run --rm -T tool argument
