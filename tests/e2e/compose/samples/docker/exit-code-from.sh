# https://github.com/docker/compose/issues/5966
file <<END
services: {db: *app, tests: {<<: *app, command: sh -c 'echo failed; exit 7', depends_on: [db]}}
END
compose up --exit-code-from tests | grep -c '| failed'; echo "exit ${PIPESTATUS[0]}"; compose ps --quiet
