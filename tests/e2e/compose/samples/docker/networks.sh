file <<END
services:
  db: {<<: *app, networks: [inside]}
  web: {<<: *app, networks: [inside, outside]}
  proxy: {<<: *app, networks: [outside]}
  alone: {<<: *app, network_mode: none}
networks: {inside: {internal: true}, outside: }
END
up
eventually reaches web db; eventually reaches web proxy; eventually reaches proxy web; eventually reaches db web
reaches proxy db; reaches db proxy; reaches alone web
file <<END
services: {db: *app, proxy: *app}
END
up --remove-orphans
eventually reaches proxy db
services running
