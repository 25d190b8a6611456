# The complete logs in this directory were recorded from real programs, each with one fault or none.
# The labels are model-labelled. tests/unit/control/insight/why/investigate/test_real_logs.py describes them.

nginx-directive: {error: unknown directive "proxy_pas", exit_code: 1}
nginx-upstream: {error: host not found in upstream "api.example.test, exit_code: 1, code: host-not-found}
nginx-certificate: {error: cannot load certificate "/etc/tls/tls.crt".*No such file, exit_code: 1}
nginx-user: {error: Permission denied, exit_code: 1, container: {securityContext: {runAsUser: 101}}}
nginx-port-taken: {error: Address already in use, exit_code: 1}
nginx-read-only: {error: Read-only file system, exit_code: 1, code: read-only-root, container: {securityContext: {readOnlyRootFilesystem: true}}}
nginx-resolver: {error: could not be resolved|while resolving}
postgres-setting: {error: unrecognized configuration parameter "max_conections", exit_code: 1}
postgres-version: {error: initialized by PostgreSQL version 13, exit_code: 1, container: {volumeMounts: [{name: data, mountPath: /data}]}}
postgres-mode: {error: has invalid permissions, exit_code: 1, container: {volumeMounts: [{name: data, mountPath: /data}]}}
postgres-not-empty: {error: exists but is not empty, exit_code: 1, container: {volumeMounts: [{name: data, mountPath: /data}]}}
postgres-root: {error: '"root" execution of the PostgreSQL server is not permitted', exit_code: 1}
postgres-wal: {error: checkpoint record, exit_code: 1, container: {volumeMounts: [{name: data, mountPath: /data}]}}
postgres-hba: {error: invalid authentication method "md6", exit_code: 1}
psql-password: {error: password authentication failed for user "shop", exit_code: 2}
psql-relation: {error: relation "orders" does not exist, exit_code: 1}
pg-dump-database: {error: database "shops" does not exist, exit_code: 1}
psycopg-server-file: {error: could not open file "/data/import.csv", exit_code: 1, container: {volumeMounts: [{name: scratch, mountPath: /data}]}}
psycopg-server-shm: {error: could not resize shared memory segment, exit_code: 1}
psycopg-refused: {error: Connection refused, exit_code: 1, code: connects-to-localhost, container: {env: [{name: DB_HOST, value: localhost}]}}
sqlalchemy-password: {error: password authentication failed for user "shop", exit_code: 1}
redis-directive: {error: Bad directive or wrong number of arguments, exit_code: 1}
redis-rdb: {error: Can't handle RDB format version 12, exit_code: 1, container: {volumeMounts: [{name: data, mountPath: /data}]}}
redis-aof: {error: Permission denied, exit_code: 1, container: {volumeMounts: [{name: data, mountPath: /data}], securityContext: {runAsUser: 999}}}
redis-save: {error: Read-only file system, code: read-only-mount, container: {volumeMounts: [{name: data, mountPath: /data, readOnly: true}]}}
redis-py-auth: {error: Authentication required, exit_code: 1}
redis-py-replica: {error: can't write against a read only replica, exit_code: 1, container: {securityContext: {readOnlyRootFilesystem: true}}}
gunicorn-import: {error: No module named 'stripe', exit_code: 3}
gunicorn-variable: {error: 'KeyError: ''DATABASE_URL''', exit_code: 3}
gunicorn-attribute: {error: Failed to find attribute 'application', exit_code: 4}
gunicorn-syntax: {error: SyntaxError, exit_code: 3}
gunicorn-timeout: {error: WORKER TIMEOUT}
flask-500: {error: ZeroDivisionError}
uvicorn-lifespan: {error: model weights are missing, exit_code: 3}
django-host: {error: Invalid HTTP_HOST header}
django-secret-key: {error: SECRET_KEY setting must not be empty, exit_code: 1}
django-check: {error: STATICFILES_DIRS setting is not a tuple, exit_code: 1}
django-sqlite: {error: unable to open database file, exit_code: 1, container: {securityContext: {runAsUser: 1000}}}
celery-broker: {error: Connection refused, code: connects-to-localhost, container: {env: [{name: BROKER, value: 'redis://localhost:6379'}]}}
python-requests: {error: name resolution|not known|api.example.test.* not resolve, exit_code: 1, container: {env: [{name: API, value: 'https://api.example.test/v1'}]}}
python-yaml: {error: mapping values are not allowed here, exit_code: 1}
python-argparse: {error: 'required: --queue', exit_code: 2}
python-group: {error: quota for tenant 7, exit_code: 1}
prometheus-field: {error: field scrape_intervall not found, exit_code: 2}
prometheus-permission: {error: permission denied, exit_code: 2, code: volume-permission, container: {volumeMounts: [{name: data, mountPath: /data}], securityContext: {runAsUser: 65534}}}
prometheus-flag: {error: unknown long flag '--storage.local.path', exit_code: 1, container: {args: [--storage.local.path=/data]}}
etcd-flag: {error: 'flag provided but not defined: -data-directory', exit_code: 2, container: {args: [--data-directory, /data]}}
etcd-cluster: {error: couldn't find local name, exit_code: 1}
haproxy-keyword: {error: unknown keyword 'balanse', exit_code: 1}
haproxy-server: {error: could not resolve address 'api.example.test', exit_code: 1}
mosquitto-passwords: {error: Unable to open pwfile, exit_code: 13}
memcached-root: {error: can't run as root without the -u switch, exit_code: 64}
mariadb-variable: {error: unknown variable 'innodb_bufer_pool_size, exit_code: 7, container: {volumeMounts: [{name: data, mountPath: /data}]}}
mariadb-empty: {error: Table 'mysql.db' doesn't exist, exit_code: 1, container: {volumeMounts: [{name: data, mountPath: /data}]}}
caddy-directive: {error: 'unrecognized directive: reverse_prxy', exit_code: 1}
apache-module: {error: Invalid command 'RewriteEngine', exit_code: 1}
registry-storage: {error: no storage configuration provided, exit_code: 1}
pgbouncer-mode: {error: invalid value "transactions", exit_code: 1}
nats-store: {error: storage directory|permission denied, exit_code: 1, code: volume-permission, container: {volumeMounts: [{name: data, mountPath: /data}], securityContext: {runAsUser: 999}}}
node-module: {error: Cannot find module 'pg', exit_code: 1}
node-type: {error: Cannot read properties of undefined, exit_code: 1}
node-npm: {error: Cannot find module '/app/dist/main.js', exit_code: 1}
node-npm-script: {error: 'Missing script: "start"', exit_code: 1}
node-fetch: {error: ECONNREFUSED, exit_code: 1, code: connects-to-localhost, container: {env: [{name: SEARCH, value: 'http://127.0.0.1:9200'}]}}
node-heap: {error: heap out of memory, exit_code: 134}
node-enoent: {error: 'no such file or directory, open ''/etc/app/app.yaml''', exit_code: 1, code: wrong-file-name, container: {volumeMounts: [{name: files, mountPath: /etc/app}]}}
java-caused-by: {error: 'For input string: "ten"', exit_code: 1, container: {env: [{name: POOL, value: ten}]}}
java-jdbc-host: {error: 'UnknownHostException: db.example.test', exit_code: 1, code: host-not-found}
java-heap: {error: 'OutOfMemoryError: Java heap space', exit_code: 1}
java-null: {error: 'NullPointerException: Cannot invoke', exit_code: 1}
java-class: {error: 'ClassNotFoundException: com.mysql', exit_code: 1}
java-option: {error: Unrecognized VM option 'UseConcMarkSweepGC', exit_code: 1}
java-jar: {error: Unable to access jarfile app.jar, exit_code: 1}
go-nil: {error: nil pointer dereference, exit_code: 2}
go-goroutines: {error: assignment to entry in nil map, exit_code: 2}
go-json: {error: '/etc/shop/rates.json: no such file', exit_code: 1}
go-logfmt: {error: 'parsing .{1,2}many.{1,2}: invalid syntax', exit_code: 2, container: {env: [{name: POOL_SIZE, value: many}]}}
go-plain: {error: plan gold has no price, exit_code: 1}
go-flag: {error: invalid value "four" for flag -workers, exit_code: 2, container: {args: [-workers, four]}}
go-dial: {error: connection refused, exit_code: 1, code: connects-to-localhost}
go-handler: {error: index out of range}
ruby-gem: {error: cannot load such file -- sidekiq, exit_code: 1}
ruby-puma: {error: 'key not found: "SECRET_KEY_BASE"', exit_code: 1}
ruby-nil: {error: undefined method .upcase, exit_code: 1}
php-class: {error: Class "Redis" not found, exit_code: 255}
perl-module: {error: Can't locate Mojolicious.pm, exit_code: 2}
rust-unwrap: {error: NotPresent, exit_code: 101}
shell-curl: {error: 'returned error: 404', exit_code: 22}
shell-tar: {error: not in gzip format, exit_code: 2}
shell-unbound: {error: 'BUCKET: unbound variable', exit_code: 1}
git-clone: {error: does not appear to be a git repository, exit_code: 128}
nginx-brace: {error: unexpected end of file, exit_code: 1}
nginx-key: {error: key values mismatch, exit_code: 1}
postgres-lock: {error: lock file "postmaster.pid" already exists, exit_code: 1}
postgres-ssl: {error: could not load server certificate file, exit_code: 1}
postgres-memory: {error: Cannot allocate memory, exit_code: 1}
pg-restore: {error: does not appear to be a valid archive|input file appears, exit_code: 1}
psql-slots: {error: remaining connection slots|too many, exit_code: 2}
redis-aof-format: {error: Bad file format reading the append only file, exit_code: 1}
redis-bind: {error: Cannot assign requested address, exit_code: 1}
redis-master: {error: Unable to AUTH|NOAUTH}
gunicorn-port: {error: Address already in use|Connection in use, exit_code: 1}
gunicorn-class: {error: class uri 'gevnt' invalid|gevnt, exit_code: 1}
django-app: {error: No module named 'corsheaders', exit_code: 3}
django-db: {error: database "nope" does not exist, exit_code: 1}
python-thread: {error: queue is gone, exit_code: 1}
python-json: {error: Expecting value, exit_code: 1}
prometheus-rules: {error: could not parse expression|parse error, exit_code: 1}
prometheus-port: {error: address already in use, exit_code: 1}
caddy-cert: {error: 'open /tls/a.crt: no such file', exit_code: 1}
haproxy-bind: {error: cannot bind socket, exit_code: 1}
mariadb-perm: {error: 'Permission denied|error number 13|Errcode: 13', exit_code: 1}
mosquitto-var: {error: Unknown configuration variable, exit_code: 3}
node-syntax: {error: Unexpected token, exit_code: 1}
node-esm: {error: Cannot find package 'zod', exit_code: 1}
node-reject: {error: licence server said no, exit_code: 1}
java-main: {error: 'Could not find or load main class|ClassNotFoundException: com.shop.Main', exit_code: 1}
java-password: {error: password authentication failed, exit_code: 1}
puma-syntax: {error: syntax error, exit_code: 1}
etcd-url: {error: URL scheme must be|invalid value, exit_code: 2}
healthy-nginx: {}
healthy-nginx-volume: {container: {volumeMounts: [{name: files, mountPath: /srv}]}}
healthy-postgres: {container: {volumeMounts: [{name: data, mountPath: /data}]}}
healthy-redis: {container: {volumeMounts: [{name: data, mountPath: /data}]}}
healthy-gunicorn: {}
healthy-django: {}
healthy-prometheus: {container: {volumeMounts: [{name: data, mountPath: /data}]}}
healthy-etcd: {}
healthy-caddy: {}
healthy-mosquitto: {}
healthy-registry: {}
healthy-go: {}
healthy-mariadb: {container: {volumeMounts: [{name: data, mountPath: /data}]}}
postgres-buffered: {error: exists but is not empty, exit_code: 1}
gunicorn-repeated: {error: "ImportError: cannot import name 'url_quote'", exit_code: 3}
redis-damaged-aof: {error: Bad file format reading the append only file, exit_code: 1}
postgres-port: {error: Address already in use, exit_code: 1}
squid-port: {error: Address already in use, exit_code: 1}
unbound-anchor: {error: root.key, exit_code: 1}
