# https://github.com/docker/compose/issues/12069
file <<END
services: {db: *app, web: {<<: *app, depends_on: [db]}}
END
up; mark web; up web; up --no-deps web; marked web
