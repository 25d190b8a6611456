# https://github.com/docker/compose/issues/4338
file <<END
services: {a: {<<: *app, ports: ["80"]}, b: {<<: *app, ports: ["80", "80"]}}
END
up
for service in a b; do
  address=$(compose port $service 80) && eventually curl -sf --noproxy '*' http://127.0.0.1:${address##*:}/group
done
