# https://github.com/kubernetes/kompose/issues/1564
file <<END
services: {web: {<<: *app, image: cases.test/checked, healthcheck: {retries: 1}}}
END
up --wait
inside web 'touch /tmp/ready'; eventually compose up --wait
