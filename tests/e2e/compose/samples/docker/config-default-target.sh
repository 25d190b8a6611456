# https://github.com/docker/compose/pull/11232
file <<END
services: {web: {<<: *app, configs: [inline, variable]}}
configs: {inline: {content: text}, variable: {environment: WORD}}
END
export WORD=value
up; inside web 'cat /inline /variable; echo'
