# https://github.com/containers/podman-compose/issues/431
file <<END
services: {web: {<<: *app, dns_search: [corp.example], dns_opt: ["attempts:4", use-vc]}}
END
up; inside web 'cat /etc/resolv.conf' | grep -o -e corp.example -e attempts:4 -e use-vc | sort
