# https://github.com/linuxserver/docker-qbittorrent/issues/299
file <<END
services:
  vpn:
    <<: *app
    command: sleep 600
    hostname: tunnel
    ipc: shareable
    shm_size: 8m
    devices: [/dev/net/tun]
    ports: ["127.0.0.1:$PORT1:80"]
  client: {<<: *app, network_mode: "service:vpn"}
  other: {<<: *app, command: sleep 601, pid: "service:vpn", ipc: "service:vpn", pids_limit: 50, ulimits: {nofile: 500}}
END
up
eventually reaches vpn 127.0.0.1; eventually reaches other vpn
eventually curl -sf --noproxy '*' http://127.0.0.1:$PORT1/group | head -1
inside vpn 'echo nameserver 192.0.2.53 >/etc/resolv.conf; echo shared >/dev/shm/file; : </dev/net/tun && echo tun'
inside client 'hostname; cat /etc/resolv.conf'
inside other 'cat /dev/shm/file; ulimit -n; tr "\0" " " </proc/1/cmdline; echo'
compose run --rm -T client hostname
mark vpn; status stop client; services running; status start client; marked vpn
status stop vpn
eventually inside client '! grep eth0 /proc/net/dev && echo client is disconnected'
