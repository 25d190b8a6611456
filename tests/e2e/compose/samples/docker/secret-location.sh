# https://github.com/kubernetes/kompose/issues/1280
echo sesame >password
file <<END
services: {web: {<<: *app, secrets: [db_password, {source: db_password, target: other}]}}
secrets: {db_password: {file: ./password}}
END
up; inside web 'ls /run/secrets; cat /run/secrets/db_password'
