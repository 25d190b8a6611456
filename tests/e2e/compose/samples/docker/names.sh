file <<END
services:
  app_db: {<<: *app, container_name: my_redis, hostname: db.example, networks: {default: {aliases: [cache.internal, shared]}}}
  Mixed: {<<: *app, networks: {default: {aliases: [shared]}}}
  2fa.v1: *app
  client: {<<: *app, links: ["Mixed:other_name"], extra_hosts: ["host.docker.internal:host-gateway", "Old_Name:192.0.2.7"]}
END
up
for name in app_db my_redis db.example cache.internal Mixed other_name 2fa.v1 names-Mixed-1; do eventually reaches client $name; done
inside app_db hostname
inside client 'grep -c host.docker.internal /etc/hosts; grep Old_Name /etc/hosts'
