# https://github.com/docker/compose/issues/11091
file <<END
services: {web: *app, debug: {<<: *app, profiles: [debug]}}
END
status --profile debug up --detach; status down debug; inside web 'echo web runs'; inside debug 'echo debug runs'
