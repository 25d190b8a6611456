file <<END
services:
  web:
    <<: *app
    command: sh -c 'trap "echo QUIT >>/out/log; exit" QUIT; sleep 99 & wait'
    stop_signal: SIGQUIT
    stop_grace_period: 30s
    volumes: ["./:/out"]
    labels: {traefik.http.middlewares.a-very-long-name.headers.customresponseheaders.X-Robots-Tag: none}
    sysctls: {net.ipv4.tcp_syncookies: 1}
    group_add: ["77"]
    post_start:
      - command: sh -c 'echo first >>/out/log'
      - {command: sh -c 'echo \$\$WORD >>log', working_dir: /out, environment: {WORD: second}}
    pre_stop: [{command: sh -c 'echo stopping >>/out/log'}]
END
up; inside web 'id -G | grep -o 77'; status stop; cat log
