# The services start one by one, and the last mounts the volumes of the others.
file <<END
services:
  app: {<<: *app, volumes: ["files:/files"]}
  db: {<<: *app, volumes: ["data:/data"]}
  backup: {<<: *app, volumes: ["files:/files:ro", "data:/data:ro"], profiles: [tools]}
volumes: {files: , data: }
END
up app; up db
inside app 'echo file >/files/a'; inside db 'echo row >/data/a'
compose run --rm -T backup cat /files/a /data/a
