steersman.ApiError: steersman.errors.ApiError
steersman.AsyncClient: steersman.client.AsyncClient
steersman.Cache: steersman.cache.Cache
steersman.Cause: steersman.errors.Cause
steersman.Client: steersman.sync.Client
steersman.ObjectList: steersman._client.results.ObjectList
steersman.WatchEvent: steersman._client.results.WatchEvent
steersman.WriteResult: steersman._client.results.WriteResult
steersman.answers: module
steersman.answers.Answer: 'class View (object, state, answer, cause='''', remedy='''', findings=(), looked_at=(), hidden=(), log=None, revision=0, time='''', undecided=False, problem='''', fix='''', command='''', severity='''', patch=None, managed_by='''', problems=(), notes=(), details=(), code='''', reason='''')'
steersman.answers.Detail: 'class View (kind, text)'
steersman.answers.Finding: 'class View (text, object='''', time='''', revision=0, findings=())'
steersman.answers.LogReference: 'class View (pod, container, previous=False)'
steersman.answers.Patch: 'class View (object, changes=(), body=..., generation=0, recreate=False, repairs=..., next_steps=())'
steersman.answers.ProblemRecord: 'class View (object, start, first_start, count, namespace='''', end='''', reasons=(), warnings=(), change=None, log=None, command='''', affected=(), effects=())'
steersman.answers.ProblemRecords: 'class View (time, records=(), full=())'
steersman.answers.RecordedChange: 'class View (author, verb, object, time)'
steersman.cache: module
steersman.cache.Cache: 'class (client, kind, *, resource='''', namespace='''', labels='''', fields='''', indexes=None, skip=None, entropy=None, by_pages=False)'
steersman.cache.Cache.__aenter__: async ()
steersman.cache.Cache.__len__: ()
steersman.cache.Cache.add_index: '(name, function)'
steersman.cache.Cache.by_index: '(index, value)'
steersman.cache.Cache.change_revision: property
steersman.cache.Cache.get: '(namespace, name)'
steersman.cache.Cache.index_labels: ()
steersman.cache.Cache.is_synced: property
steersman.cache.Cache.list: '(namespace='''', selector=...)'
steersman.cache.Cache.on_gap: (callback)
steersman.cache.Cache.reached: 'async (revision, *, timeout=None)'
steersman.cache.Cache.run: async ()
steersman.cache.Cache.subscribe: (subscriber)
steersman.cache.Cache.synced: 'async (*, timeout=None)'
steersman.client: module
steersman.client.AsyncClient: 'class (transport, *, namespace=''default'', actor='''', field_manager='''', entropy=None, lossless=True)'
steersman.client.AsyncClient.__aenter__: async ()
steersman.client.AsyncClient.acting_as: (actor)
steersman.client.AsyncClient.add_member: 'async (name, raft_address, *, timeout=30.0)'
steersman.client.AsyncClient.apply: 'async (manifest, *, namespace='''', dry_run=False, validation='''', server_side=False, force=False, field_manager='''', check=False, timeout=30.0, wait=False)'
steersman.client.AsyncClient.attach: async (start)
steersman.client.AsyncClient.batch: 'async (writes, *, timeout=30.0)'
steersman.client.AsyncClient.bind: 'async (places, *, together=False, timeout=30.0)'
steersman.client.AsyncClient.changes: 'async (namespace='''', *, limit=0, timeout=30.0)'
steersman.client.AsyncClient.close: async ()
steersman.client.AsyncClient.cluster_status: 'async (*, timeout=30.0)'
steersman.client.AsyncClient.connect: '(cluster='''', *, path=None)'
steersman.client.AsyncClient.copy_from: 'async (pod, source, target, *, namespace='''', container='''', timeout=None)'
steersman.client.AsyncClient.copy_to: 'async (pod, source, target, *, namespace='''', container='''', preserve=True, timeout=None)'
steersman.client.AsyncClient.create: 'async (obj, *, namespace='''', cause=0, dry_run=False, timeout=30.0)'
steersman.client.AsyncClient.create_join_token: 'async (*, ttl_seconds=0, uses=0, description='''', timeout=30.0, control=False)'
steersman.client.AsyncClient.create_request: '(obj, namespace='''', *, subresource='''', name='''', cause=0)'
steersman.client.AsyncClient.delete: 'async (kind, name, namespace=None, *, propagation='''', grace=None, uid='''', revision=0, cause=0, dry_run=False, timeout=30.0, wait=False)'
steersman.client.AsyncClient.delete_request: '(kind, name, namespace=None, *, propagation='''', grace=None, uid='''', revision=0, cause=0, dry_run=False)'
steersman.client.AsyncClient.exec: async (start)
steersman.client.AsyncClient.get: 'async (kind, name, namespace=None, *, subresource='''', revision=0, at='''', timeout=30.0)'
steersman.client.AsyncClient.history: 'async (kind, name, namespace=None, *, limit=0, timeout=30.0)'
steersman.client.AsyncClient.kinds: 'async (*, timeout=30.0)'
steersman.client.AsyncClient.list: 'async (kind, namespace='''', *, labels='''', fields='''', limit=0, continue_token='''', revision=0, at='''', stale_ok=False, timeout=30.0)'
steersman.client.AsyncClient.logs: '(pod, namespace='''', *, container='''', follow=False, tail=None, since=None, previous=False, timestamps=False, timeout=None)'
steersman.client.AsyncClient.members: 'async (*, timeout=30.0)'
steersman.client.AsyncClient.modify: 'async (kind, name, change, namespace=None, *, subresource='''', dry_run=False, timeout=30.0)'
steersman.client.AsyncClient.moment: 'async (at='''', *, timeout=30.0)'
steersman.client.AsyncClient.offers: 'async (scheduler, *, wait_s=20)'
steersman.client.AsyncClient.options: '(cause=0, *, dry_run=False, validation='''')'
steersman.client.AsyncClient.over: (transport)
steersman.client.AsyncClient.patch: 'async (kind, name, patch, namespace=None, *, format=None, subresource='''', cause=0, dry_run=False, timeout=30.0)'
steersman.client.AsyncClient.patch_request: '(kind, name, patch, namespace=None, *, format=''merge'', subresource='''', cause=0, dry_run=False)'
steersman.client.AsyncClient.pause: async (seconds)
steersman.client.AsyncClient.port_forward: '(pod, port, namespace='''', *, local=0)'
steersman.client.AsyncClient.problem_records: 'async (namespace='''', *, since='''', timeout=30.0)'
steersman.client.AsyncClient.problems: 'async (namespace='''', *, at='''', timeout=30.0)'
steersman.client.AsyncClient.promote_member: 'async (name, *, timeout=30.0)'
steersman.client.AsyncClient.remove_member: 'async (name, *, timeout=30.0)'
steersman.client.AsyncClient.run: 'async (pod, command, *, namespace='''', container='''', stdin=None, check=False, timeout=None)'
steersman.client.AsyncClient.scale: 'async (kind, name, replicas, namespace=None, *, current_replicas=None, dry_run=False, timeout=30.0)'
steersman.client.AsyncClient.schema: 'async (kind, *, timeout=30.0)'
steersman.client.AsyncClient.snapshot_parts: ()
steersman.client.AsyncClient.sync_members: 'async (*, timeout=30.0)'
steersman.client.AsyncClient.table: 'async (request, *, timeout=30.0)'
steersman.client.AsyncClient.trace: 'async (change, *, timeout=30.0)'
steersman.client.AsyncClient.transfer_leader: 'async (name, *, timeout=30.0)'
steersman.client.AsyncClient.undo: 'async (change, *, dry_run=False, timeout=30.0, confirm='''', partial=False, started_at=0)'
steersman.client.AsyncClient.update: 'async (obj, *, subresource='''', cause=0, dry_run=False, timeout=30.0)'
steersman.client.AsyncClient.wait: 'async (kind, name, condition, namespace=None, *, timeout=60.0)'
steersman.client.AsyncClient.wait_for_deletion: 'async (kind, name, namespace=None, *, uid='''', timeout=60.0)'
steersman.client.AsyncClient.wait_for_rollout: 'async (kind, name, namespace=None, *, timeout=600.0, on_progress=None)'
steersman.client.AsyncClient.watch: '(kind, namespace='''', *, labels='''', fields='''', revision=0, timeout=None)'
steersman.client.AsyncClient.watch_batches: '(kind, namespace='''', *, labels='''', fields='''', revision=0)'
steersman.client.AsyncClient.why: 'async (kind, name, namespace=None, *, at='''', since='''', client='''', verb='''', refusal='''', timeout=30.0)'
steersman.client.AsyncClient.why_url: 'async (url, namespace=''default'', *, timeout=30.0)'
steersman.client.ObjectList: 'class (items, revision, continue_token='''')'
steersman.client.ObjectList.__getitem__: (index)
steersman.client.ObjectList.__iter__: ()
steersman.client.ObjectList.__len__: ()
steersman.client.WatchEvent: 'class (type, object, revision, cause)'
steersman.client.WriteResult: 'class (outcome, object, warnings=(), error=None)'
steersman.client.WriteResult.document: property
steersman.config: module
steersman.config.ClusterConfig: 'class (name, members, ca, certificate, key, namespace=''default'', server='''', login=None, image_namespace='''', local_address=None)'
steersman.config.ConfigError: callable
steersman.config.default_path: ()
steersman.config.discover: (cluster='')
steersman.config.forget: '(name, path=None)'
steersman.config.load: '(path=None, cluster='''')'
steersman.config.read: (path)
steersman.config.save: '(cluster, path=None, *, make_current=True)'
steersman.controller: module
steersman.controller.Context: class ()
steersman.controller.Context.apply: (obj)
steersman.controller.Context.delete: '(kind, name, namespace=None)'
steersman.controller.Context.event: '(reason, message, *, warning=False)'
steersman.controller.Context.get: '(kind, name, namespace=None)'
steersman.controller.Context.list: '(kind, namespace=None, *, labels='''')'
steersman.controller.Context.now: property
steersman.controller.Context.owned: (kind)
steersman.controller.Context.patch: (obj)
steersman.controller.Context.requeue_after: (seconds)
steersman.controller.Context.set_condition: '(condition, status, reason, message='''')'
steersman.controller.Controller: class ()
steersman.controller.Controller.finalizer: (function)
steersman.controller.Controller.on_error: (function)
steersman.controller.controller: '(name, kind, *, owns=(), reads=(), namespace='''', labels='''', resync=600.0, workers=8, permissions=None)'
steersman.controller.manifests: '(*controllers, image, namespace, client=None)'
steersman.controller.run: '(*controllers, cluster='''')'
steersman.document: module
steersman.document.Document: builtins.dict
steersman.errors: module
steersman.errors.ApiError: 'class Exception (reason, message, *, code=0, group='''', kind='''', name='''', causes=(), retry_after=0, continue_token='''')'
steersman.errors.ApiError.from_proto: (status)
steersman.errors.ApiError.from_rpc: (error)
steersman.errors.ApiError.grpc_code: property
steersman.errors.ApiError.to_document: ()
steersman.errors.ApiError.to_proto: ()
steersman.errors.ApiError.trailer: ()
steersman.errors.Cause: 'class (reason, message, field='''')'
steersman.errors.RolloutError: callable
steersman.errors.already_exists: '(resource, name, *, group='''')'
steersman.errors.bad_request: (message)
steersman.errors.conflict: '(resource, name, why, *, group='''')'
steersman.errors.expired: '(message, *, continue_token='''')'
steersman.errors.forbidden: '(resource, name, why, *, group='''')'
steersman.errors.invalid: '(kind, name, causes, *, group='''')'
steersman.errors.not_found: '(resource, name, *, group='''')'
steersman.errors.too_large: (message)
steersman.errors.unavailable: '(message, *, retry_after=1)'
steersman.models: module
steersman.models.Model: class (**values)
steersman.models.Model.__contains__: (key)
steersman.models.Model.__getitem__: (key)
steersman.models.Model.__iter__: value
steersman.models.Model.copy: ()
steersman.models.Model.decode: (data)
steersman.models.Model.decode_all: (data)
steersman.models.Model.encode: ()
steersman.models.Model.from_dict: (document)
steersman.models.Model.to_dict: ()
steersman.models.Resource: class Model (**values)
steersman.models.Resource.crd: ()
steersman.models.Resource.deleting: property
steersman.models.Resource.from_dict: (document)
steersman.models.Resource.key: property
steersman.models.Resource.metadata: value
steersman.models.Resource.name: property
steersman.models.Resource.namespace: property
steersman.models.Resource.uid: property
steersman.models.field: '(*, default=None, name='''', required=False, column='''', **schema)'
steersman.policies: module
steersman.policies.Function: 'class (name, role, resources=(), operations=())'
steersman.policies.Function.described: ()
steersman.policies.Request: 'class (operation=''CREATE'', user='''', groups=(), namespace='''', old=None, dry_run=False)'
steersman.policies.controller: (resource)
steersman.policies.mutate: '(*resources, operations=(''CREATE'', ''UPDATE''))'
steersman.policies.node_filter: (function)
steersman.policies.node_score: (function)
steersman.policies.validate: '(*resources, operations=(''CREATE'', ''UPDATE''))'
steersman.quantity: module
steersman.quantity.amount: '(resource, text)'
steersman.quantity.canonical: (text)
steersman.quantity.millis: (text)
steersman.quantity.parse: (text)
steersman.quantity.render: '(resource, value)'
steersman.quantity.units: (text)
steersman.selectors: module
steersman.selectors.Requirement: 'class (key, operator, values=...)'
steersman.selectors.Requirement.matches: (labels)
steersman.selectors.Selector: class (requirements=())
steersman.selectors.Selector.equalities: ()
steersman.selectors.Selector.matches: (labels)
steersman.selectors.from_label_selector: (selector)
steersman.selectors.from_labels: (labels)
steersman.selectors.key_problem: (key)
steersman.selectors.parse: (text)
steersman.selectors.parse_fields: (text)
steersman.selectors.value_problem: (value)
steersman.simulation: module
steersman.simulation.SimulatedTransport: class (stream)
steersman.simulation.SimulatedTransport.ask: async (request)
steersman.simulation.SimulatedTransport.close: async ()
steersman.simulation.SimulatedTransport.duplex: '(service, method)'
steersman.simulation.SimulatedTransport.pause: async (seconds)
steersman.simulation.SimulatedTransport.stream: '(service, method, request)'
steersman.simulation.SimulatedTransport.unary: 'async (service, method, request, *, timeout=30.0, idempotent=True)'
steersman.simulation.Simulation: 'class (client, stream)'
steersman.simulation.Simulation.foretell: async ()
steersman.simulation.Simulation.kill_nodes: async (*names)
steersman.simulation.Simulation.pause: async (seconds)
steersman.simulation.simulate: (client)
steersman.snapshots: module
steersman.snapshots.SnapshotFileError: callable
steersman.snapshots.save: 'async (parts, path, progress=...)'
steersman.streams: module
steersman.streams.Completed: 'class (code, stdout, stderr)'
steersman.streams.Completed.text: property
steersman.streams.PortForward: 'class (client, pod, ports, *, namespace='''', addresses=(''127.0.0.1'',), on_message=..., failed=...)'
steersman.streams.PortForward.__aenter__: async ()
steersman.streams.copy_from: 'async (client, pod, source, target, *, namespace='''', container='''')'
steersman.streams.copy_to: 'async (client, pod, source, target, *, namespace='''', container='''', preserve=True, only_contents=False)'
steersman.streams.ended: (frame)
steersman.streams.run: 'async (client, pod, command, *, namespace='''', container='''', stdin=None)'
steersman.sync: module
steersman.sync.Client: class (make=None)
steersman.sync.Client.__enter__: ()
steersman.sync.Client.acting_as: (actor)
steersman.sync.Client.add_member: '(name, raft_address, *, timeout=30.0)'
steersman.sync.Client.apply: '(manifest, *, namespace='''', dry_run=False, validation='''', server_side=False, force=False, field_manager='''', check=False, timeout=30.0, wait=False, **options)'
steersman.sync.Client.batch: '(writes, *, timeout=30.0, **options)'
steersman.sync.Client.bind: '(places, *, together=False, timeout=30.0)'
steersman.sync.Client.call: (work)
steersman.sync.Client.changes: '(namespace='''', *, limit=0, timeout=30.0, **options)'
steersman.sync.Client.close: ()
steersman.sync.Client.cluster_status: '(*, timeout=30.0, **options)'
steersman.sync.Client.connect: '(cluster='''', *, path=None)'
steersman.sync.Client.copy_from: '(pod, source, target, *, namespace='''', container='''', timeout=None, **options)'
steersman.sync.Client.copy_to: '(pod, source, target, *, namespace='''', container='''', preserve=True, timeout=None, **options)'
steersman.sync.Client.create: '(obj, *, namespace='''', cause=0, dry_run=False, timeout=30.0, **options)'
steersman.sync.Client.create_join_token: '(*, ttl_seconds=0, uses=0, description='''', timeout=30.0, control=False, **options)'
steersman.sync.Client.create_request: '(obj, namespace='''', *, subresource='''', name='''', cause=0)'
steersman.sync.Client.delete: '(kind, name, namespace=None, *, propagation='''', grace=None, uid='''', revision=0, cause=0, dry_run=False, timeout=30.0, wait=False, **options)'
steersman.sync.Client.delete_request: '(kind, name, namespace=None, *, propagation='''', grace=None, uid='''', revision=0, cause=0, dry_run=False)'
steersman.sync.Client.get: '(kind, name, namespace=None, *, subresource='''', revision=0, at='''', timeout=30.0, **options)'
steersman.sync.Client.history: '(kind, name, namespace=None, *, limit=0, timeout=30.0, **options)'
steersman.sync.Client.kinds: '(*, timeout=30.0)'
steersman.sync.Client.list: '(kind, namespace='''', *, labels='''', fields='''', limit=0, continue_token='''', revision=0, at='''', stale_ok=False, timeout=30.0, **options)'
steersman.sync.Client.logs: '(pod, namespace='''', *, container='''', follow=False, tail=None, since=None, previous=False, timestamps=False, timeout=None)'
steersman.sync.Client.members: '(*, timeout=30.0)'
steersman.sync.Client.modify: '(kind, name, change, namespace=None, *, subresource='''', dry_run=False, timeout=30.0)'
steersman.sync.Client.moment: '(at='''', *, timeout=30.0, **options)'
steersman.sync.Client.namespace: property
steersman.sync.Client.offers: '(scheduler, *, wait_s=20)'
steersman.sync.Client.options: '(cause=0, *, dry_run=False, validation='''')'
steersman.sync.Client.patch: '(kind, name, patch, namespace=None, *, format=None, subresource='''', cause=0, dry_run=False, timeout=30.0, **options)'
steersman.sync.Client.patch_request: '(kind, name, patch, namespace=None, *, format=''merge'', subresource='''', cause=0, dry_run=False)'
steersman.sync.Client.pause: (seconds)
steersman.sync.Client.port_forward: '(pod, port, namespace='''', *, local=0)'
steersman.sync.Client.problem_records: '(namespace='''', *, since='''', timeout=30.0)'
steersman.sync.Client.problems: '(namespace='''', *, at='''', timeout=30.0, **options)'
steersman.sync.Client.promote_member: '(name, *, timeout=30.0)'
steersman.sync.Client.remove_member: '(name, *, timeout=30.0)'
steersman.sync.Client.run: '(pod, command, *, namespace='''', container='''', stdin=None, check=False, timeout=None, **options)'
steersman.sync.Client.scale: '(kind, name, replicas, namespace=None, *, current_replicas=None, dry_run=False, timeout=30.0)'
steersman.sync.Client.schema: '(kind, *, timeout=30.0)'
steersman.sync.Client.snapshot_parts: ()
steersman.sync.Client.sync_members: '(*, timeout=30.0)'
steersman.sync.Client.table: '(request, *, timeout=30.0)'
steersman.sync.Client.trace: '(change, *, timeout=30.0, **options)'
steersman.sync.Client.transfer_leader: '(name, *, timeout=30.0)'
steersman.sync.Client.undo: '(change, *, dry_run=False, timeout=30.0, confirm='''', partial=False, started_at=0, **options)'
steersman.sync.Client.update: '(obj, *, subresource='''', cause=0, dry_run=False, timeout=30.0, **options)'
steersman.sync.Client.wait: '(kind, name, condition, namespace=None, *, timeout=60.0)'
steersman.sync.Client.wait_for_deletion: '(kind, name, namespace=None, *, uid='''', timeout=60.0)'
steersman.sync.Client.wait_for_rollout: '(kind, name, namespace=None, *, timeout=600.0, on_progress=None)'
steersman.sync.Client.watch: '(kind, namespace='''', *, labels='''', fields='''', revision=0, timeout=None, **options)'
steersman.sync.Client.watch_batches: '(kind, namespace='''', *, labels='''', fields='''', revision=0)'
steersman.sync.Client.why: '(kind, name, namespace=None, *, at='''', since='''', client='''', verb='''', refusal='''', timeout=30.0, **options)'
steersman.sync.Client.why_url: '(url, namespace=''default'', *, timeout=30.0, **options)'
steersman.testing: module
steersman.testing.Cluster: 'class (kubeconfig, process, cleanups)'
steersman.testing.Cluster.add_node: '(name='''', *, labels=None, taints=(), resources=None)'
steersman.testing.Cluster.client: value
steersman.testing.Cluster.crash_pod: '(name, namespace=None, *, container='''', exit_code=1, once=False)'
steersman.testing.Cluster.env: property
steersman.testing.Cluster.fail_pod: '(name, namespace=None, *, exit_code=1)'
steersman.testing.Cluster.finish_pod: '(name, namespace=None)'
steersman.testing.Cluster.forward_service: '(name, namespace=''default'', *, local_port, service_port=None)'
steersman.testing.Cluster.lose_node: (name)
steersman.testing.Cluster.namespace: ()
steersman.testing.Cluster.pause_controller: (name)
steersman.testing.Cluster.print_log: '(name, namespace=None, *, text, container='''')'
steersman.testing.Cluster.recover_node: (name)
steersman.testing.Cluster.recover_pod: '(name, namespace=None)'
steersman.testing.Cluster.reset: ()
steersman.testing.Cluster.save: ()
steersman.testing.Cluster.service_account: '(name, namespace=''default'')'
steersman.testing.Cluster.set_pod_ready: '(name, namespace=None, *, ready, container='''')'
steersman.testing.Cluster.simulate_pods: '(namespace, *, labels='''', image='''', container='''', first_runs=None, exit_code=None, run_seconds=None, keep_running=False, reason=None, message=None, ready=None, log='''', pull_error=None, stop_seconds=None)'
steersman.testing.Cluster.take_warnings: ()
steersman.testing.NotSimulatedError: callable
steersman.testing.SimulatedCluster: class (process)
steersman.testing.SimulatedCluster.kill_nodes: (*names)
steersman.testing.SimulatedCluster.pause: (seconds)
steersman.testing.SimulatedCluster.settle: ()
steersman.testing.existing_cluster: '(path=None, name='''', *, manifests=())'
steersman.testing.local_cluster: '(*, nodes=1, manifests=(), system_pod=False, probe_delays=False)'
steersman.testing.simulated_cluster: '(*, nodes=3, policies=(), controllers=())'
steersman.traces: module
steersman.traces.Span: 'class View (name, kind, start, end='''', object='''', revision=0, spans=())'
steersman.traces.Trace: 'class View (revision, actor, span, seconds, done, shares=..., summary='''')'
steersman.transport: module
steersman.transport.Duplex: 'class (*args, **kwargs)'
steersman.transport.Duplex.cancel: ()
steersman.transport.Duplex.receive: async ()
steersman.transport.Duplex.send: async (frame)
steersman.transport.Transport: 'class (*args, **kwargs)'
steersman.transport.Transport.close: async ()
steersman.transport.Transport.duplex: '(service, method)'
steersman.transport.Transport.stream: '(service, method, request)'
steersman.transport.Transport.unary: 'async (service, method, request, *, timeout=30.0, idempotent=True)'
steersman.types.apps: module
steersman.types.apps.ClaimRetentionPolicy: 'class View (when_deleted=''Retain'', when_scaled=''Retain'')'
steersman.types.apps.ControllerRevision: 'class KubeObject (metadata=..., revision=0, data=...)'
steersman.types.apps.ControllerRevision.API_VERSION: value
steersman.types.apps.ControllerRevision.KIND: value
steersman.types.apps.ControllerRevision.PLURAL: value
steersman.types.apps.DaemonSet: 'class KubeObject (metadata=..., spec=..., status=...)'
steersman.types.apps.DaemonSet.API_VERSION: value
steersman.types.apps.DaemonSet.KIND: value
steersman.types.apps.DaemonSet.PLURAL: value
steersman.types.apps.DaemonSetSpec: 'class View (selector=..., template=..., update_strategy=..., min_ready_seconds=0, revision_history_limit=10)'
steersman.types.apps.DaemonSetStatus: 'class View (observed_generation=0, desired_number_scheduled=0, current_number_scheduled=0, updated_number_scheduled=0, number_misscheduled=0, number_ready=0, number_available=0, number_unavailable=0, collision_count=None)'
steersman.types.apps.DaemonSetUpdateStrategy: 'class View (type=''RollingUpdate'', rolling_update=None)'
steersman.types.apps.Deployment: 'class KubeObject (metadata=..., spec=..., status=...)'
steersman.types.apps.Deployment.API_VERSION: value
steersman.types.apps.Deployment.KIND: value
steersman.types.apps.Deployment.PLURAL: value
steersman.types.apps.DeploymentSpec: 'class View (replicas=1, selector=..., template=..., strategy=..., min_ready_seconds=0, revision_history_limit=10, paused=False, progress_deadline_seconds=600)'
steersman.types.apps.DeploymentStatus: 'class View (observed_generation=0, replicas=0, updated_replicas=0, ready_replicas=0, available_replicas=0, unavailable_replicas=0, terminating_replicas=None, collision_count=None, conditions=())'
steersman.types.apps.DeploymentStrategy: 'class View (type=''RollingUpdate'', rolling_update=None)'
steersman.types.apps.Endpoint: 'class View (addresses, conditions=..., hostname=None, node_name=None, target_ref=None, zone=None, hints=None)'
steersman.types.apps.EndpointConditions: 'class View (ready=None, serving=None, terminating=None)'
steersman.types.apps.EndpointHints: 'class View (for_zones=(), for_nodes=())'
steersman.types.apps.EndpointPort: 'class View (name='''', port=None, protocol=''TCP'', app_protocol=None)'
steersman.types.apps.EndpointSlice: 'class KubeObject (metadata=..., address_type=''IPv4'', endpoints=(), ports=())'
steersman.types.apps.EndpointSlice.API_VERSION: value
steersman.types.apps.EndpointSlice.KIND: value
steersman.types.apps.EndpointSlice.PLURAL: value
steersman.types.apps.ForNode: class View (name)
steersman.types.apps.ForZone: class View (name)
steersman.types.apps.Lease: 'class KubeObject (metadata=..., spec=...)'
steersman.types.apps.Lease.API_VERSION: value
steersman.types.apps.Lease.KIND: value
steersman.types.apps.Lease.PLURAL: value
steersman.types.apps.LeaseSpec: 'class View (holder_identity=None, lease_duration_seconds=None, acquire_time=None, renew_time=None, lease_transitions=None)'
steersman.types.apps.ReplicaSet: 'class KubeObject (metadata=..., spec=..., status=...)'
steersman.types.apps.ReplicaSet.API_VERSION: value
steersman.types.apps.ReplicaSet.KIND: value
steersman.types.apps.ReplicaSet.PLURAL: value
steersman.types.apps.ReplicaSetSpec: 'class View (replicas=1, min_ready_seconds=0, selector=..., template=...)'
steersman.types.apps.ReplicaSetStatus: 'class View (replicas=0, fully_labeled_replicas=0, ready_replicas=0, available_replicas=0, terminating_replicas=None, observed_generation=0, conditions=())'
steersman.types.apps.ReplicationController: 'class KubeObject (metadata=..., spec=..., status=...)'
steersman.types.apps.ReplicationController.API_VERSION: value
steersman.types.apps.ReplicationController.KIND: value
steersman.types.apps.ReplicationController.PLURAL: value
steersman.types.apps.ReplicationControllerSpec: 'class View (replicas=1, min_ready_seconds=0, selector=..., template=...)'
steersman.types.apps.RollingUpdateDaemonSet: 'class View (max_surge=0, max_unavailable=1)'
steersman.types.apps.RollingUpdateDeployment: 'class View (max_surge=''25%'', max_unavailable=''25%'')'
steersman.types.apps.RollingUpdateStatefulSet: 'class View (partition=0, max_unavailable=None)'
steersman.types.apps.StatefulSet: 'class KubeObject (metadata=..., spec=..., status=...)'
steersman.types.apps.StatefulSet.API_VERSION: value
steersman.types.apps.StatefulSet.KIND: value
steersman.types.apps.StatefulSet.PLURAL: value
steersman.types.apps.StatefulSetOrdinals: class View (start=0)
steersman.types.apps.StatefulSetSpec: 'class View (replicas=1, selector=..., template=..., volume_claim_templates=(), service_name='''', pod_management_policy=''OrderedReady'', update_strategy=..., revision_history_limit=10, min_ready_seconds=0, persistent_volume_claim_retention_policy=..., ordinals=...)'
steersman.types.apps.StatefulSetStatus: 'class View (observed_generation=0, replicas=0, ready_replicas=0, available_replicas=0, current_replicas=0, updated_replicas=0, current_revision='''', update_revision='''', collision_count=None)'
steersman.types.apps.StatefulSetUpdateStrategy: 'class View (type=''RollingUpdate'', rolling_update=None)'
steersman.types.autoscaling: module
steersman.types.autoscaling.CrossVersionObjectReference: 'class View (kind='''', name='''', api_version='''')'
steersman.types.autoscaling.HPAScalingPolicy: 'class View (type=''Pods'', value=0, period_seconds=15)'
steersman.types.autoscaling.HPAScalingRules: 'class View (stabilization_window_seconds=None, select_policy=''Max'', policies=(), tolerance=None)'
steersman.types.autoscaling.HorizontalPodAutoscaler: 'class KubeObject (metadata=..., spec=..., status=...)'
steersman.types.autoscaling.HorizontalPodAutoscaler.API_VERSION: value
steersman.types.autoscaling.HorizontalPodAutoscaler.KIND: value
steersman.types.autoscaling.HorizontalPodAutoscaler.PLURAL: value
steersman.types.autoscaling.HorizontalPodAutoscalerBehavior: 'class View (scale_up=None, scale_down=None)'
steersman.types.autoscaling.HorizontalPodAutoscalerSpec: 'class View (scale_target_ref=..., min_replicas=1, max_replicas=1, metrics=(), behavior=None)'
steersman.types.autoscaling.HorizontalPodAutoscalerStatus: 'class View (observed_generation=None, last_scale_time=None, current_replicas=0, desired_replicas=0, conditions=())'
steersman.types.autoscaling.MetricIdentifier: 'class View (name='''', selector=None)'
steersman.types.autoscaling.MetricSource: 'class View (metric=..., target=..., described_object=None)'
steersman.types.autoscaling.MetricSpec: 'class View (type='''', resource=None, container_resource=None, pods=None, object=None, external=None)'
steersman.types.autoscaling.MetricTarget: 'class View (type='''', average_utilization=None, average_value=None, value=None)'
steersman.types.autoscaling.ResourceMetricSource: 'class View (name='''', container='''', target=...)'
steersman.types.batch: module
steersman.types.batch.CronJob: 'class KubeObject (metadata=..., spec=..., status=...)'
steersman.types.batch.CronJob.API_VERSION: value
steersman.types.batch.CronJob.KIND: value
steersman.types.batch.CronJob.PLURAL: value
steersman.types.batch.CronJobSpec: 'class View (schedule='''', time_zone=None, starting_deadline_seconds=None, concurrency_policy=''Allow'', suspend=False, successful_jobs_history_limit=3, failed_jobs_history_limit=1, job_template=...)'
steersman.types.batch.CronJobStatus: 'class View (active=(), last_schedule_time=None, last_successful_time=None)'
steersman.types.batch.Job: 'class KubeObject (metadata=..., spec=..., status=...)'
steersman.types.batch.Job.API_VERSION: value
steersman.types.batch.Job.KIND: value
steersman.types.batch.Job.PLURAL: value
steersman.types.batch.JobSpec: 'class View (parallelism=1, completions=None, completion_mode=''NonIndexed'', backoff_limit=6, backoff_limit_per_index=None, max_failed_indexes=None, pod_failure_policy=None, success_policy=None, pod_replacement_policy=''TerminatingOrFailed'', active_deadline_seconds=None, ttl_seconds_after_finished=None, suspend=False, selector=..., manual_selector=False, managed_by='''', template=...)'
steersman.types.batch.JobStatus: 'class View (active=0, ready=None, succeeded=0, failed=0, terminating=None, start_time=None, completion_time=None, completed_indexes='''', failed_indexes=None, uncounted_terminated_pods=None, conditions=())'
steersman.types.batch.JobStatus.finished: property
steersman.types.batch.JobStatus.holds: (condition)
steersman.types.batch.JobTemplateSpec: 'class View (metadata=..., spec=...)'
steersman.types.batch.PodFailurePolicy: class View (rules=())
steersman.types.batch.PodFailurePolicyOnExitCodes: 'class View (operator=''In'', values=(), container_name='''')'
steersman.types.batch.PodFailurePolicyOnPodCondition: 'class View (type='''', status=''True'')'
steersman.types.batch.PodFailurePolicyRule: 'class View (action=''Count'', on_exit_codes=None, on_pod_conditions=())'
steersman.types.batch.SuccessPolicy: class View (rules=())
steersman.types.batch.SuccessPolicyRule: 'class View (succeeded_indexes=None, succeeded_count=None)'
steersman.types.batch.UncountedTerminatedPods: 'class View (succeeded=(), failed=())'
steersman.types.core: module
steersman.types.core.Affinity: 'class View (node_affinity=None, pod_affinity=None, pod_anti_affinity=None)'
steersman.types.core.AppArmorProfile: 'class View (type, localhost_profile='''')'
steersman.types.core.Capabilities: 'class View (add=(), drop=())'
steersman.types.core.ClientIPConfig: class View (timeout_seconds=10800)
steersman.types.core.ConfigMap: 'class KubeObject (metadata=..., data=..., binary_data=..., immutable=False)'
steersman.types.core.ConfigMap.API_VERSION: value
steersman.types.core.ConfigMap.KIND: value
steersman.types.core.ConfigMap.PLURAL: value
steersman.types.core.ConfigMapVolumeSource: 'class View (name='''', items=(), default_mode=420, optional=False)'
steersman.types.core.Container: 'class View (name, image='''', command=(), args=(), working_dir='''', ports=(), env=(), env_from=(), resources=..., volume_mounts=(), liveness_probe=None, readiness_probe=None, startup_probe=None, lifecycle=None, termination_message_path=''/dev/termination-log'', termination_message_policy=''File'', image_pull_policy='''', security_context=None, stdin=False, stdin_once=False, tty=False, restart_policy=None, target_container_name='''', resize_policy=(), volume_devices=(), restart_policy_rules=())'
steersman.types.core.ContainerImage: 'class View (names=(), size_bytes=0)'
steersman.types.core.ContainerPort: 'class View (container_port, name='''', protocol=''TCP'', host_port=0, host_ip='''')'
steersman.types.core.ContainerResizePolicy: 'class View (resource_name, restart_policy=''NotRequired'')'
steersman.types.core.ContainerRestartRule: 'class View (action, exit_codes=None)'
steersman.types.core.ContainerRestartRuleOnExitCodes: 'class View (operator, values=())'
steersman.types.core.ContainerState: 'class View (waiting=None, running=None, terminated=None)'
steersman.types.core.ContainerStateRunning: class View (started_at='')
steersman.types.core.ContainerStateTerminated: 'class View (exit_code, reason='''', message=..., signal=..., started_at=None, finished_at=None, container_id=...)'
steersman.types.core.ContainerStateWaiting: 'class View (reason='''', message='''')'
steersman.types.core.ContainerStatus: 'class View (name, ready=False, restart_count=0, image='''', image_id='''', container_id=..., state=..., last_state=..., started=..., allocated_resources=..., resources=..., allocated_resources_status=..., stop_signal=...)'
steersman.types.core.DownwardAPIVolumeFile: 'class View (path, field_ref=None, resource_field_ref=None, mode=None)'
steersman.types.core.DownwardAPIVolumeSource: 'class View (items=(), default_mode=420)'
steersman.types.core.EmptyDirVolumeSource: 'class View (medium='''', size_limit=None)'
steersman.types.core.EnvFromRef: 'class View (name='''', optional=False)'
steersman.types.core.EnvFromSource: 'class View (prefix='''', config_map_ref=None, secret_ref=None)'
steersman.types.core.EnvVar: 'class View (name, value='''', value_from=None)'
steersman.types.core.EnvVarSource: 'class View (config_map_key_ref=None, secret_key_ref=None, field_ref=None, resource_field_ref=None, file_key_ref=None)'
steersman.types.core.Event: 'class KubeObject (metadata=..., involved_object=..., reason='''', message='''', type=''Normal'', source=..., first_timestamp=None, last_timestamp=None, event_time=None, count=0, reporting_component='''', reporting_instance='''', action='''')'
steersman.types.core.Event.API_VERSION: value
steersman.types.core.Event.KIND: value
steersman.types.core.Event.PLURAL: value
steersman.types.core.EventSource: 'class View (component='''', host='''')'
steersman.types.core.ExecAction: class View (command=())
steersman.types.core.FileKeySelector: 'class View (key, path, volume_name, optional=False)'
steersman.types.core.GRPCAction: 'class View (port, service='''')'
steersman.types.core.HTTPGetAction: 'class View (port, path=''/'', host='''', scheme=''HTTP'', http_headers=())'
steersman.types.core.HTTPHeader: 'class View (name, value)'
steersman.types.core.HostAlias: 'class View (ip, hostnames=())'
steersman.types.core.HostIP: class View (ip='')
steersman.types.core.HostPathVolumeSource: 'class View (path, type='''')'
steersman.types.core.ImageVolumeSource: 'class View (reference='''', pull_policy='''')'
steersman.types.core.KeySelector: 'class View (key, name='''', optional=False)'
steersman.types.core.KeyToPath: 'class View (key, path, mode=None)'
steersman.types.core.Lifecycle: 'class View (post_start=None, pre_stop=None, stop_signal='''')'
steersman.types.core.LifecycleHandler: 'class View (exec=None, http_get=None, tcp_socket=None, sleep=None)'
steersman.types.core.LoadBalancerIngress: 'class View (ip='''', hostname='''', ip_mode=''VIP'', ports=())'
steersman.types.core.LoadBalancerStatus: class View (ingress=())
steersman.types.core.LocalObjectReference: class View (name='')
steersman.types.core.Namespace: 'class KubeObject (metadata=..., spec=..., status=...)'
steersman.types.core.Namespace.API_VERSION: value
steersman.types.core.Namespace.KIND: value
steersman.types.core.Namespace.NAMESPACED: value
steersman.types.core.Namespace.PLURAL: value
steersman.types.core.NamespaceSpec: class View (finalizers=())
steersman.types.core.NamespaceStatus: 'class View (phase=''Active'', conditions=())'
steersman.types.core.Node: 'class KubeObject (metadata=..., spec=..., status=...)'
steersman.types.core.Node.API_VERSION: value
steersman.types.core.Node.KIND: value
steersman.types.core.Node.NAMESPACED: value
steersman.types.core.Node.PLURAL: value
steersman.types.core.Node.condition: (kind)
steersman.types.core.Node.internal_ip: property
steersman.types.core.Node.internal_ips: property
steersman.types.core.Node.ready: property
steersman.types.core.NodeAddress: 'class View (type, address)'
steersman.types.core.NodeAffinity: 'class View (required_during_scheduling_ignored_during_execution=None, preferred_during_scheduling_ignored_during_execution=())'
steersman.types.core.NodeSelector: class View (node_selector_terms=())
steersman.types.core.NodeSelectorRequirement: 'class View (key, operator, values=())'
steersman.types.core.NodeSelectorTerm: 'class View (match_expressions=(), match_fields=())'
steersman.types.core.NodeSpec: 'class View (pod_cidr='''', pod_cidrs=(), provider_id='''', unschedulable=False, taints=())'
steersman.types.core.NodeStatus: 'class View (capacity=..., allocatable=..., conditions=(), addresses=(), node_info=..., images=(), volumes_in_use=(), declared_features=())'
steersman.types.core.NodeSystemInfo: 'class View (machine_id='''', system_uuid='''', boot_id='''', kernel_version='''', os_image='''', container_runtime_version='''', kubelet_version='''', kube_proxy_version='''', operating_system='''', architecture='''')'
steersman.types.core.ObjectFieldSelector: 'class View (field_path, api_version=''v1'')'
steersman.types.core.ObjectReference: 'class View (api_version='''', kind='''', namespace='''', name='''', uid='''', resource_version='''', field_path='''')'
steersman.types.core.Pod: 'class KubeObject (metadata=..., spec=..., status=...)'
steersman.types.core.Pod.API_VERSION: value
steersman.types.core.Pod.KIND: value
steersman.types.core.Pod.PLURAL: value
steersman.types.core.Pod.condition: (kind)
steersman.types.core.Pod.finished: property
steersman.types.core.Pod.ready: property
steersman.types.core.PodDNSConfig: 'class View (nameservers=(), searches=(), options=())'
steersman.types.core.PodDNSConfigOption: 'class View (name='''', value=None)'
steersman.types.core.PodIP: class View (ip='')
steersman.types.core.PodOS: class View (name='')
steersman.types.core.PodReadinessGate: class View (condition_type)
steersman.types.core.PodSecurityContext: 'class View (run_as_user=None, run_as_group=None, run_as_non_root=None, fs_group=None, supplemental_groups=(), sysctls=(), seccomp_profile=None, supplemental_groups_policy=''Merge'', fs_group_change_policy=''Always'', app_armor_profile=None, se_linux_options=None)'
steersman.types.core.PodSpec: 'class View (containers=(), init_containers=(), ephemeral_containers=(), volumes=(), node_name='''', node_selector=..., affinity=None, tolerations=(), topology_spread_constraints=(), scheduler_name=''default-scheduler'', restart_policy=''Always'', termination_grace_period_seconds=30, active_deadline_seconds=None, service_account_name='''', automount_service_account_token=None, enable_service_links=True, dns_policy=''ClusterFirst'', dns_config=None, hostname='''', subdomain='''', host_aliases=(), host_network=False, host_pid=False, host_ipc=False, share_process_namespace=False, set_hostname_as_fqdn=False, image_pull_secrets=(), security_context=None, priority=0, priority_class_name='''', preemption_policy=''PreemptLowerPriority'', readiness_gates=(), overhead=..., runtime_class_name='''', hostname_override='''', host_users=True, resources=..., os=None)'
steersman.types.core.PodStatus: 'class View (phase=''Pending'', conditions=(), message='''', reason='''', host_ip='''', host_ips=(), pod_ip='''', pod_ips=(), start_time=None, init_container_statuses=(), container_statuses=(), ephemeral_container_statuses=(), qos_class='''', nominated_node_name='''', observed_generation=0, resources=None)'
steersman.types.core.PodTemplateSpec: 'class View (metadata=..., spec=...)'
steersman.types.core.PortStatus: 'class View (port, protocol)'
steersman.types.core.PreferredSchedulingTerm: 'class View (weight, preference)'
steersman.types.core.Probe: 'class View (exec=None, http_get=None, tcp_socket=None, grpc=None, initial_delay_seconds=0, timeout_seconds=1, period_seconds=10, success_threshold=1, failure_threshold=3, termination_grace_period_seconds=None)'
steersman.types.core.ResourceFieldSelector: 'class View (resource, container_name='''', divisor=''0'')'
steersman.types.core.ResourceRequirements: 'class View (limits=..., requests=...)'
steersman.types.core.SELinuxOptions: 'class View (user='''', role='''', type='''', level='''')'
steersman.types.core.SeccompProfile: 'class View (type, localhost_profile='''')'
steersman.types.core.Secret: 'class KubeObject (metadata=..., data=..., type=''Opaque'', immutable=False)'
steersman.types.core.Secret.API_VERSION: value
steersman.types.core.Secret.KIND: value
steersman.types.core.Secret.PLURAL: value
steersman.types.core.SecretVolumeSource: 'class View (secret_name='''', items=(), default_mode=420, optional=False)'
steersman.types.core.SecurityContext: 'class View (run_as_user=None, run_as_group=None, run_as_non_root=None, privileged=False, read_only_root_filesystem=False, allow_privilege_escalation=None, capabilities=None, seccomp_profile=None, proc_mount=''Default'', app_armor_profile=None, se_linux_options=None)'
steersman.types.core.Service: 'class KubeObject (metadata=..., spec=..., status=...)'
steersman.types.core.Service.API_VERSION: value
steersman.types.core.Service.KIND: value
steersman.types.core.Service.PLURAL: value
steersman.types.core.Service.headless: property
steersman.types.core.ServicePort: 'class View (port, name='''', protocol=''TCP'', target_port=0, node_port=0, app_protocol=None)'
steersman.types.core.ServiceSpec: 'class View (type=''ClusterIP'', selector=..., ports=(), cluster_ip='''', cluster_ips=(), external_ips=(), external_name='''', session_affinity=''None'', session_affinity_config=None, publish_not_ready_addresses=False, internal_traffic_policy=''Cluster'', external_traffic_policy='''', ip_families=(), ip_family_policy='''', load_balancer_ip='''', load_balancer_class=None, load_balancer_source_ranges=(), allocate_load_balancer_node_ports=None, health_check_node_port=0, traffic_distribution=None)'
steersman.types.core.ServiceStatus: 'class View (load_balancer=..., conditions=())'
steersman.types.core.SessionAffinityConfig: class View (client_ip=None)
steersman.types.core.TCPSocketAction: 'class View (port, host='''')'
steersman.types.core.Taint: 'class View (key, effect, value='''', time_added=None)'
steersman.types.core.TemplateMeta: 'class View (labels=..., annotations=...)'
steersman.types.core.Toleration: 'class View (key='''', operator=''Equal'', value='''', effect='''', toleration_seconds=None)'
steersman.types.core.TopologySpreadConstraint: 'class View (max_skew, topology_key, when_unsatisfiable, label_selector=None, min_domains=None, node_affinity_policy=''Honor'', node_taints_policy=''Ignore'')'
steersman.types.core.Volume: 'class View (name, empty_dir=None, config_map=None, secret=None, host_path=None, downward_api=None, projected=None, persistent_volume_claim=None, image=None, ephemeral=None, csi=None, nfs=None)'
steersman.types.core.VolumeDevice: 'class View (name, device_path)'
steersman.types.core.VolumeMount: 'class View (name, mount_path, read_only=False, sub_path='''', sub_path_expr='''', mount_propagation=''None'', recursive_read_only=''Disabled'')'
steersman.types.ingress: module
steersman.types.ingress.HTTPIngressPath: 'class View (path='''', path_type=''ImplementationSpecific'', backend=...)'
steersman.types.ingress.HTTPIngressRuleValue: class View (paths=())
steersman.types.ingress.Ingress: 'class KubeObject (metadata=..., spec=..., status=...)'
steersman.types.ingress.Ingress.API_VERSION: value
steersman.types.ingress.Ingress.KIND: value
steersman.types.ingress.Ingress.PLURAL: value
steersman.types.ingress.IngressBackend: 'class View (service=None, resource=None)'
steersman.types.ingress.IngressClass: 'class KubeObject (metadata=..., spec=...)'
steersman.types.ingress.IngressClass.API_VERSION: value
steersman.types.ingress.IngressClass.KIND: value
steersman.types.ingress.IngressClass.NAMESPACED: value
steersman.types.ingress.IngressClass.PLURAL: value
steersman.types.ingress.IngressClassSpec: class View (controller='')
steersman.types.ingress.IngressPortStatus: 'class View (port=0, error='''')'
steersman.types.ingress.IngressRule: 'class View (host='''', http=None)'
steersman.types.ingress.IngressServiceBackend: 'class View (name='''', port=...)'
steersman.types.ingress.IngressSpec: 'class View (ingress_class_name='''', default_backend=None, tls=(), rules=())'
steersman.types.ingress.IngressStatus: class View (load_balancer=...)
steersman.types.ingress.IngressTLS: 'class View (hosts=(), secret_name='''')'
steersman.types.ingress.LoadBalancerIngress: 'class View (ip='''', hostname='''', ports=())'
steersman.types.ingress.LoadBalancerStatus: class View (ingress=())
steersman.types.ingress.ServiceBackendPort: 'class View (name='''', number=0)'
steersman.types.meta: module
steersman.types.meta.Condition: 'class View (type, status, reason='''', message='''', last_transition_time='''', last_heartbeat_time='''', last_probe_time=None, last_update_time='''', observed_generation=0)'
steersman.types.meta.KubeObject: class View (metadata=...)
steersman.types.meta.KubeObject.API_VERSION: value
steersman.types.meta.KubeObject.KIND: value
steersman.types.meta.KubeObject.NAMESPACED: value
steersman.types.meta.KubeObject.PLURAL: value
steersman.types.meta.KubeObject.deleting: property
steersman.types.meta.KubeObject.encode: ()
steersman.types.meta.KubeObject.key: property
steersman.types.meta.KubeObject.name: property
steersman.types.meta.KubeObject.namespace: property
steersman.types.meta.KubeObject.to_dict: ()
steersman.types.meta.KubeObject.uid: property
steersman.types.meta.LabelSelector: 'class View (match_labels=..., match_expressions=())'
steersman.types.meta.LabelSelectorRequirement: 'class View (key, operator, values=())'
steersman.types.meta.ObjectMeta: 'class View (name='''', generate_name='''', namespace='''', uid='''', resource_version='''', generation=0, creation_timestamp='''', deletion_timestamp=None, deletion_grace_period_seconds=None, labels=..., annotations=..., owner_references=(), finalizers=())'
steersman.types.meta.ObjectMeta.controller: property
steersman.types.meta.ObjectMeta.revision: property
steersman.types.meta.OwnerReference: 'class View (api_version, kind, name, uid, controller=False, block_owner_deletion=False)'
steersman.types.meta.PartialObject: 'class KubeObject (metadata=..., api_version='''', kind='''')'
steersman.types.meta.PartialObject.to_dict: ()
steersman.types.meta.View: class ()
steersman.types.meta.View.decode: (data)
steersman.types.meta.View.decode_all: (data)
steersman.types.meta.View.encode: ()
steersman.types.meta.View.from_dict: (document)
steersman.types.meta.View.to_dict: ()
steersman.types.networking: module
steersman.types.networking.IPBlock: 'class View (cidr, except_=())'
steersman.types.networking.NetworkPolicy: 'class KubeObject (metadata=..., spec=...)'
steersman.types.networking.NetworkPolicy.API_VERSION: value
steersman.types.networking.NetworkPolicy.KIND: value
steersman.types.networking.NetworkPolicy.PLURAL: value
steersman.types.networking.NetworkPolicyEgressRule: 'class View (to=(), ports=())'
steersman.types.networking.NetworkPolicyIngressRule: 'class View (from_=(), ports=())'
steersman.types.networking.NetworkPolicyPeer: 'class View (ip_block=None, pod_selector=None, namespace_selector=None)'
steersman.types.networking.NetworkPolicyPort: 'class View (protocol=''TCP'', port=None, end_port=None)'
steersman.types.networking.NetworkPolicySpec: 'class View (pod_selector=..., ingress=(), egress=(), policy_types=())'
steersman.types.networking.PodPeer: 'class KubeObject (metadata=..., address='''', ports=(), second_address='''')'
steersman.types.networking.PodPeer.API_VERSION: value
steersman.types.networking.PodPeer.KIND: value
steersman.types.networking.PodPeer.PLURAL: value
steersman.types.node: module
steersman.types.node.RuntimeClass: 'class KubeObject (metadata=..., handler='''')'
steersman.types.node.RuntimeClass.API_VERSION: value
steersman.types.node.RuntimeClass.KIND: value
steersman.types.node.RuntimeClass.NAMESPACED: value
steersman.types.node.RuntimeClass.PLURAL: value
steersman.types.policy: module
steersman.types.policy.DisruptionBudgetSpec: 'class View (selector=None, min_available=None, max_unavailable=None)'
steersman.types.policy.DisruptionBudgetStatus: 'class View (disruptions_allowed=0, current_healthy=0, desired_healthy=0, expected_pods=0, observed_generation=0, disrupted_pods=..., conditions=())'
steersman.types.policy.PodDisruptionBudget: 'class KubeObject (metadata=..., spec=..., status=...)'
steersman.types.policy.PodDisruptionBudget.API_VERSION: value
steersman.types.policy.PodDisruptionBudget.KIND: value
steersman.types.policy.PodDisruptionBudget.PLURAL: value
steersman.types.storage: module
steersman.types.storage.AttachmentError: 'class View (message='''', error_code=None)'
steersman.types.storage.AttachmentSource: class View (persistent_volume_name='')
steersman.types.storage.CSIDriver: 'class KubeObject (metadata=..., spec=...)'
steersman.types.storage.CSIDriver.API_VERSION: value
steersman.types.storage.CSIDriver.KIND: value
steersman.types.storage.CSIDriver.NAMESPACED: value
steersman.types.storage.CSIDriver.PLURAL: value
steersman.types.storage.CSIDriverSpec: 'class View (attach_required=True, pod_info_on_mount=False, fs_group_policy=''ReadWriteOnceWithFSType'', volume_lifecycle_modes=(''Persistent'',), token_requests=(), requires_republish=False, service_account_token_in_secrets=False, node_allocatable_update_period_seconds=None, storage_capacity=False)'
steersman.types.storage.CSINode: 'class KubeObject (metadata=..., spec=...)'
steersman.types.storage.CSINode.API_VERSION: value
steersman.types.storage.CSINode.KIND: value
steersman.types.storage.CSINode.NAMESPACED: value
steersman.types.storage.CSINode.PLURAL: value
steersman.types.storage.CSINodeSpec: class View (drivers=())
steersman.types.storage.CSIStorageCapacity: 'class KubeObject (metadata=..., storage_class_name='''', node_topology=None, capacity='''', maximum_volume_size='''')'
steersman.types.storage.CSIStorageCapacity.API_VERSION: value
steersman.types.storage.CSIStorageCapacity.KIND: value
steersman.types.storage.CSIStorageCapacity.PLURAL: value
steersman.types.storage.CSIVolumeSource: 'class View (driver='''', volume_handle='''', node_stage_secret_ref=None, node_publish_secret_ref=None, node_expand_secret_ref=None)'
steersman.types.storage.ClaimReference: 'class View (namespace='''', name='''', uid='''')'
steersman.types.storage.ClaimStatus: 'class View (phase='''', capacity=..., current_volume_attributes_class_name='''', modify_volume_status=None, conditions=(), allocated_resource_statuses=..., allocated_resources=...)'
steersman.types.storage.ClaimStatus.grows_on_node: property
steersman.types.storage.DataSource: 'class View (api_group=None, kind='''', name='''')'
steersman.types.storage.ModifyVolumeStatus: class View (target_volume_attributes_class_name='')
steersman.types.storage.NodeDriver: 'class View (name='''', allocatable=None)'
steersman.types.storage.PathSource: class View (path='')
steersman.types.storage.PersistentVolume: 'class KubeObject (metadata=..., spec=..., status=...)'
steersman.types.storage.PersistentVolume.API_VERSION: value
steersman.types.storage.PersistentVolume.KIND: value
steersman.types.storage.PersistentVolume.NAMESPACED: value
steersman.types.storage.PersistentVolume.PLURAL: value
steersman.types.storage.PersistentVolumeClaim: 'class KubeObject (metadata=..., spec=..., status=...)'
steersman.types.storage.PersistentVolumeClaim.API_VERSION: value
steersman.types.storage.PersistentVolumeClaim.KIND: value
steersman.types.storage.PersistentVolumeClaim.PLURAL: value
steersman.types.storage.PersistentVolumeClaimSpec: 'class View (access_modes=(), resources=..., selector=None, class_name=None, volume_name='''', volume_mode=''Filesystem'', volume_attributes_class_name='''', data_source=None)'
steersman.types.storage.PersistentVolumeClaimSpec.storage_class_name: property
steersman.types.storage.PersistentVolumeSpec: 'class View (capacity=..., access_modes=(), claim_ref=None, storage_class_name='''', volume_mode=''Filesystem'', node_affinity=None, persistent_volume_reclaim_policy=''Retain'', csi=None, local=None, host_path=None, volume_attributes_class_name='''')'
steersman.types.storage.PhaseStatus: class View (phase='')
steersman.types.storage.SecretReference: 'class View (name='''', namespace='''')'
steersman.types.storage.StorageClass: 'class KubeObject (metadata=..., provisioner='''', parameters=..., reclaim_policy=''Delete'', volume_binding_mode=''Immediate'', mount_options=(), allowed_topologies=())'
steersman.types.storage.StorageClass.API_VERSION: value
steersman.types.storage.StorageClass.KIND: value
steersman.types.storage.StorageClass.NAMESPACED: value
steersman.types.storage.StorageClass.PLURAL: value
steersman.types.storage.TokenRequest: 'class View (audience='''', expiration_seconds=None)'
steersman.types.storage.TopologySelectorRequirement: 'class View (key='''', values=())'
steersman.types.storage.TopologySelectorTerm: class View (match_label_expressions=())
steersman.types.storage.VolumeAttachment: 'class KubeObject (metadata=..., spec=..., status=...)'
steersman.types.storage.VolumeAttachment.API_VERSION: value
steersman.types.storage.VolumeAttachment.KIND: value
steersman.types.storage.VolumeAttachment.NAMESPACED: value
steersman.types.storage.VolumeAttachment.PLURAL: value
steersman.types.storage.VolumeAttachmentSpec: 'class View (attacher='''', node_name='''', source=...)'
steersman.types.storage.VolumeAttachmentStatus: 'class View (attached=False, attach_error=None, detach_error=None, attachment_metadata=...)'
steersman.types.storage.VolumeLimit: class View (count=None)
steersman.types.storage.VolumeNodeAffinity: class View (required=None)
steersman.undoing: module
steersman.undoing.Loss: 'class View (object, reason)'
steersman.undoing.Step: 'class View (object, action, fields=(), conflicts=(), error='''', warnings=())'
steersman.undoing.Undoing: 'class View (revision, actor, time, steps=(), done=False, undone_by=0, losses=(), hidden_losses=0, forecast_error='''', confirmation='''')'
