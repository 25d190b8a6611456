# Steps run in order, with the service's volumes, variables and networks, and only when the service changes.
release() {
  file <<END
services:
  db: *app
  web:
    <<: *app
    depends_on: [db]
    user: "33"
    environment: {VERSION: "$1"}
    volumes: [data:/data:ro, /anonymous]
    pre_start:
      - user: root
        volumes: [data:/data]
        command: sh -c 'nc db 80 -e true && echo "first \$\$VERSION \$\$(id -u)" >>/data/steps && chmod 777 /anonymous'
      - environment: {VERSION: own}
        command: sh -c 'echo "second \$\$VERSION \$\$(id -u) $2" >>/anonymous/steps && ! touch /data/x && $2'
volumes: {data: {}}
END
}
steps() { inside web 'cat /data/steps /anonymous/steps'; }
release 1 true; up; steps
up; status restart web; status run --rm --no-deps web true; steps
release 2 true; up --no-deps web; steps
up --force-recreate web; steps
mark web; release 2 :; up; marked web; steps
release 3 false; up
release 3 true; up; steps
