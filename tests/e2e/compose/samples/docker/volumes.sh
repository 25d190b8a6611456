mkdir nas; echo nas >nas/file
file <<END
services:
  dev: {<<: *app, volumes: ["./code:/app", /app/node_modules, "nas:/nas"]}
  bare: {<<: *app, volumes: [{type: volume, source: bare, target: /srv/static, volume: {nocopy: true}}]}
  heir: {<<: *app, volumes_from: [dev]}
volumes: {bare: , nas: {driver_opts: {type: none, o: bind, device: $PWD/nas}}}
END
up
inside dev 'cat /app/node_modules/left-pad /nas/file; echo installed >/app/node_modules/new'
inside bare 'ls /srv/static | grep -c logo'
inside heir 'cat /app/node_modules/new'
status down heir
up --force-recreate dev; inside dev 'ls /app/node_modules'
up --renew-anon-volumes dev; inside dev 'ls /app/node_modules; touch /app/node_modules/again'
status down; up dev; inside dev 'ls /app/node_modules'
