# https://github.com/kubernetes/kompose/issues/1157
echo listen >nginx.conf
file <<END
services: {web: {<<: *app, configs: [{source: nginx.conf, target: /etc/nginx/nginx.conf}]}}
configs: {nginx.conf: {file: $PWD/nginx.conf}}
END
up; inside web 'cat /etc/nginx/nginx.conf'
