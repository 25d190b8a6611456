mkdir above exact below; touch above/above exact/exact below/below
file <<'END'
x-store: &store {<<: *app, image: cases.test/store}
services:
  named: {<<: *store, volumes: ["data:/var/lib/store/", "./exact:/srv/static/"]}
  memory: {<<: *store, tmpfs: [/var/lib/store], volumes: ["./below:/srv/static/sub"]}
  nested: {<<: *store, volumes: ["./above:/srv"]}
  heir: {<<: *store, volumes_from: [nested]}
  many: {<<: *store, scale: 2, tmpfs: [/var/lib/store]}
volumes: {data: }
END
up
for service in named memory nested; do inside $service "touch /srv/static/$service /var/lib/store/$service"; done
compose exec -T --index 1 many touch /srv/static/one
for index in 1 2; do compose exec -T --index $index many ls /srv/static; done | sort
up --force-recreate named memory nested heir
for service in named memory nested heir; do inside $service "echo $service: "'$(ls /srv/static /var/lib/store)'; done
ls above/static exact below
