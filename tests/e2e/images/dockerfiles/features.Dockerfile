# syntax=docker/dockerfile:1
# Uses what Debian 12's buildah lacks, and checks the results. Docker builds it too.
FROM busybox AS base-linux
ENV GREETING="hello world"
WORKDIR /srv

FROM base-linux AS unused
ADD https://git.example.com/app.git /app

FROM base-${TARGETOS}
ARG PORT=80
WORKDIR app
COPY --chmod=640 <<EOT /etc/app.conf
$GREETING ${PORT} ${ABSENT:-default} \$host 'it' ${PATH:+path}
EOT
COPY <<-"ONE" <<TWO ./
	$literal
	ONE
two
TWO
RUN --mount=type=secret,id=token,env=TOKEN <<"EOT" cat > /written
# $not a \n comment, 100%s 'quoted' \
EOT
COPY --link --parents app/*/package.json /parents/
COPY --parents app/./a /pivot/
COPY --exclude=**/*.md --exclude=app/a --exclude=.* . /excluded/
RUN <<EOT
#!/bin/sh -e
test "$(cat /written)" = "# \$not a \\n comment, 100%s 'quoted' \\"
touch /script-ran
EOT
RUN --network=none --mount=type=secret,id=token,env=TOKEN \
    --mount=type=bind,source=docs/guide.md,target=guide.md <<EOT
set -ex
test -e /script-ran
test "$TOKEN" = "it's secret"
test "$(cat /srv/app/guide.md)" = docs/guide.md
test "$(cat /etc/app.conf) $(stat -c %a /etc/app.conf)" = "hello world 80 default \$host 'it' path 640"
test "$(echo $(cat ONE TWO) $(stat -c %a ONE))" = '$literal two 644'
test "$(echo $(find /parents -type f | sort))" = "/parents/app/a/package.json /parents/app/b/package.json"
test "$(echo $(find /pivot -type f | sort))" = "/pivot/a/index.js /pivot/a/package.json"
test "$(echo $(find /excluded -type f))" = /excluded/app/b/package.json
EOT
RUN test "$(echo /.steersman-*)" = "/.steersman-*"
HEALTHCHECK --start-period=10s --start-interval=1s CMD true
