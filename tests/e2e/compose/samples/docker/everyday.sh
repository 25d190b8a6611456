# What most projects use: names, users, volumes, health and dollar signs.
file <<'END'
services:
  my_db:
    <<: *app
    image: cases.test/checked
    command: sh -c 'touch /tmp/ready; exec serve'
    networks: {default: {aliases: [db.internal]}}
  web:
    <<: *app
    user: www-data
    environment: {PASSWORD: "pa$$$$word $$(HOME)"}
    volumes: ["static:/srv/static"]
    tmpfs: ["/run/x:size=1m,mode=700"]
    depends_on: {my_db: {condition: service_healthy}}
volumes: {static: }
END
up web
inside web 'id; echo "$PASSWORD"; stat -c "%n %U %a" /srv/static /srv/static/logo /run/x; df /run/x | grep -o 1024'
eventually reaches web my_db
eventually reaches web db.internal
