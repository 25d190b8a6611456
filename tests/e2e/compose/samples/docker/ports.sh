file <<END
services:
  host: {<<: *app, network_mode: host, environment: {PORT: $PORT1}}
  sick: {<<: *app, ports: ["127.0.0.1:$PORT2:80"], healthcheck: {test: "false", interval: 1s, retries: 1}}
END
up
for port in $PORT1 $PORT2; do eventually curl -sf --noproxy '*' http://127.0.0.1:$port/group | head -1; done
compose port sick 80
