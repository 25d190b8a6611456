file <<END
services:
  web: {<<: *app, mem_limit: 64m}
  twin: {<<: *app}
  store: {<<: *app, image: cases.test/store:latest}
END
compose images --quiet | wc -l
up --wait
compose images | awk '{print $2, $3}' | sort
compose images --quiet | grep -cE '^[0-9a-f]{64}$'
compose images store | wc -l
compose stats --no-stream | wc -l
compose stats --no-stream --no-trunc web | grep -cE '[0-9]% +[0-9.]+[KM]iB / 64(\.0)?MiB +[0-9.]+%'
status stop twin
compose images | wc -l
compose stats --no-stream | wc -l; compose stats --no-stream --all | wc -l
compose version --short | grep -cE '^[0-9]+\.[0-9]+\.[0-9]+'
compose version --format json | grep -c '"version"'
