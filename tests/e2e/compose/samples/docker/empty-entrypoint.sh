# https://github.com/docker/compose/issues/5272
file <<END
services: {tool: {image: cases.test/entrypoint, entrypoint: "", restart: "no"}}
END
up; eventually eval 'compose logs --no-log-prefix | grep command'
