# https://github.com/kubernetes/kompose/pull/1029
file <<END
services: {web: {<<: *app, ports: ["$PORT1:80", "$PORT1:80/udp"]}}
END
up; eventually curl -sf --noproxy '*' http://127.0.0.1:$PORT1/group
