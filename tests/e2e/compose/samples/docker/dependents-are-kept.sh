# https://github.com/docker/compose/issues/6589
file <<END
services: {db: {<<: *app, environment: [VERSION]}, web: {<<: *app, depends_on: [db]}}
END
VERSION=1 up; mark db web; VERSION=2 up; marked db web
