steersman.v1.AddMemberRequest.name: 1 string
steersman.v1.AddMemberRequest.raft_address: 2 string
steersman.v1.AddUserRequest.groups: 2 repeated string
steersman.v1.AddUserRequest.name: 1 string
steersman.v1.AddUserRequest.ttl_seconds: 3 int64
steersman.v1.AddUserRequest.without_certificate: 4 bool
steersman.v1.AddUserResponse.ca_pem: 3 bytes
steersman.v1.AddUserResponse.certificate_pem: 1 bytes
steersman.v1.AddUserResponse.expires: 4 string
steersman.v1.AddUserResponse.key_pem: 2 bytes
steersman.v1.AnnounceRequest.grpc_address: 2 string
steersman.v1.AnnounceRequest.name: 1 string
steersman.v1.AnnounceRequest.rest_address: 3 string
steersman.v1.ApplyRequest.force: 5 bool
steersman.v1.ApplyRequest.namespace: 3 string
steersman.v1.ApplyRequest.object: 1 steersman.v1.Object
steersman.v1.ApplyRequest.options: 2 steersman.v1.WriteOptions
steersman.v1.ApplyRequest.server_side: 4 bool
steersman.v1.AttachStart.await_input_end: 9 bool
steersman.v1.AttachStart.container: 3 string
steersman.v1.AttachStart.from_start: 8 bool
steersman.v1.AttachStart.namespace: 1 string
steersman.v1.AttachStart.pod: 2 string
steersman.v1.AttachStart.stderr: 6 bool
steersman.v1.AttachStart.stdin: 4 bool
steersman.v1.AttachStart.stdout: 5 bool
steersman.v1.AttachStart.tty: 7 bool
steersman.v1.Authority.expires: 2 string
steersman.v1.Authority.hash: 1 string
steersman.v1.Authority.signs: 3 bool
steersman.v1.BackupCredentials.ca_pem: 5 bytes
steersman.v1.BackupCredentials.password: 1 string
steersman.v1.BackupCredentials.s3_access_key_id: 2 string
steersman.v1.BackupCredentials.s3_region: 4 string
steersman.v1.BackupCredentials.s3_secret_access_key: 3 string
steersman.v1.BackupCredentials.ssh_key: 6 bytes
steersman.v1.BackupCredentials.ssh_known_hosts: 7 bytes
steersman.v1.BackupJob.credentials: 2 steersman.v1.BackupCredentials
steersman.v1.BackupJob.following_run: 4 string
steersman.v1.BackupJob.recovery: 3 steersman.v1.RecoverNodeRequest
steersman.v1.BackupJob.status: 1 steersman.v1.BackupScheduleStatus
steersman.v1.BackupJobResult.backup: 3 string
steersman.v1.BackupJobResult.error: 1 string
steersman.v1.BackupJobResult.prune_error: 4 string
steersman.v1.BackupJobResult.recovery: 6 steersman.v1.NodeRecoveryPlan
steersman.v1.BackupJobResult.repository_id: 2 string
steersman.v1.BackupJobResult.supports_retention: 7 bool
steersman.v1.BackupJobResult.warnings: 5 repeated string
steersman.v1.BackupRetention.daily: 2 uint32
steersman.v1.BackupRetention.last: 1 uint32
steersman.v1.BackupRetention.monthly: 4 uint32
steersman.v1.BackupRetention.weekly: 3 uint32
steersman.v1.BackupSchedule.cluster_name: 5 string
steersman.v1.BackupSchedule.cron: 1 string
steersman.v1.BackupSchedule.keep: 4 uint32
steersman.v1.BackupSchedule.max_freeze_seconds: 6 uint32
steersman.v1.BackupSchedule.repository: 3 string
steersman.v1.BackupSchedule.retention: 8 steersman.v1.BackupRetention
steersman.v1.BackupSchedule.time_zone: 2 string
steersman.v1.BackupSchedule.timeout_seconds: 7 uint32
steersman.v1.BackupScheduleStatus.cluster_id: 3 string
steersman.v1.BackupScheduleStatus.failures: 12 uint32
steersman.v1.BackupScheduleStatus.incremental: 18 bool
steersman.v1.BackupScheduleStatus.last_backup: 14 string
steersman.v1.BackupScheduleStatus.last_result: 13 steersman.v1.BackupJobResult
steersman.v1.BackupScheduleStatus.last_success: 15 string
steersman.v1.BackupScheduleStatus.next_run: 7 string
steersman.v1.BackupScheduleStatus.overdue_at: 8 string
steersman.v1.BackupScheduleStatus.prune_failing_since: 16 string
steersman.v1.BackupScheduleStatus.repository_id: 2 string
steersman.v1.BackupScheduleStatus.running_on: 9 string
steersman.v1.BackupScheduleStatus.runs: 11 uint64
steersman.v1.BackupScheduleStatus.schedule: 1 steersman.v1.BackupSchedule
steersman.v1.BackupScheduleStatus.step: 10 string
steersman.v1.BackupScheduleStatus.suspended: 5 bool
steersman.v1.BackupScheduleStatus.tag: 4 string
steersman.v1.BackupScheduleStatus.updated: 6 string
steersman.v1.BackupScheduleStatus.warnings: 17 repeated string
steersman.v1.BatchRequest.Write.apply: 5 steersman.v1.ApplyRequest
steersman.v1.BatchRequest.Write.create: 1 steersman.v1.CreateRequest
steersman.v1.BatchRequest.Write.delete: 4 steersman.v1.DeleteRequest
steersman.v1.BatchRequest.Write.patch: 3 steersman.v1.PatchRequest
steersman.v1.BatchRequest.Write.update: 2 steersman.v1.UpdateRequest
steersman.v1.BatchRequest.writes: 1 repeated steersman.v1.BatchRequest.Write
steersman.v1.BatchResponse.Result.error: 2 steersman.v1.Status
steersman.v1.BatchResponse.Result.response: 1 steersman.v1.WriteResponse
steersman.v1.BatchResponse.results: 1 repeated steersman.v1.BatchResponse.Result
steersman.v1.BindRequest.Placement.name: 2 string
steersman.v1.BindRequest.Placement.namespace: 1 string
steersman.v1.BindRequest.Placement.node: 4 string
steersman.v1.BindRequest.Placement.uid: 3 string
steersman.v1.BindRequest.placements: 1 repeated steersman.v1.BindRequest.Placement
steersman.v1.BindRequest.together: 2 bool
steersman.v1.BindResponse.refused: 1 repeated string
steersman.v1.CaStatusResponse.authorities: 1 repeated steersman.v1.Authority
steersman.v1.CaStatusResponse.outdated_nodes: 2 repeated string
steersman.v1.Cause.actor: 2 string
steersman.v1.Cause.revision: 1 int64
steersman.v1.ChangeName.name: 4 string
steersman.v1.ChangeName.namespace: 3 string
steersman.v1.ChangeName.revision: 1 int64
steersman.v1.ChangeName.type: 2 steersman.v1.Type
steersman.v1.ChangesRequest.limit: 2 int32
steersman.v1.ChangesRequest.namespace: 1 string
steersman.v1.ChangesResponse.json: 1 bytes
steersman.v1.CheckProxiesRequest.host: 3 string
steersman.v1.CheckProxiesRequest.name: 2 string
steersman.v1.CheckProxiesRequest.namespace: 1 string
steersman.v1.CheckProxiesResponse.DelaysEntry.key: 1 string
steersman.v1.CheckProxiesResponse.DelaysEntry.value: 2 string
steersman.v1.CheckProxiesResponse.delays: 1 repeated steersman.v1.CheckProxiesResponse.DelaysEntry
steersman.v1.Cluster/AddMember: steersman.v1.AddMemberRequest -> steersman.v1.MembersResponse
steersman.v1.Cluster/AddPodRange: steersman.v1.PodRangeRequest -> steersman.v1.PodRanges
steersman.v1.Cluster/AddUser: steersman.v1.AddUserRequest -> steersman.v1.AddUserResponse
steersman.v1.Cluster/Announce: steersman.v1.AnnounceRequest -> steersman.v1.AnnounceResponse
steersman.v1.Cluster/CaStatus: steersman.v1.CaStatusRequest -> steersman.v1.CaStatusResponse
steersman.v1.Cluster/CheckBackupRepository: steersman.v1.BackupJob -> steersman.v1.BackupJobResult
steersman.v1.Cluster/CreateJoinToken: steersman.v1.CreateJoinTokenRequest -> steersman.v1.JoinToken
steersman.v1.Cluster/DeleteBackupSchedule: steersman.v1.BackupScheduleRequest -> steersman.v1.BackupScheduleStatus
steersman.v1.Cluster/EnableIpv6: steersman.v1.Ipv6Ranges -> steersman.v1.Ipv6Ranges
steersman.v1.Cluster/ExportKeys: steersman.v1.ExportKeysRequest -> steersman.v1.ExportKeysResponse
steersman.v1.Cluster/GetBackupSchedule: steersman.v1.BackupScheduleRequest -> steersman.v1.BackupScheduleStatus
steersman.v1.Cluster/GetNodeRecovery: steersman.v1.GetNodeRecoveryRequest -> steersman.v1.NodeRecovery
steersman.v1.Cluster/ListJoinTokens: steersman.v1.ListJoinTokensRequest -> steersman.v1.ListJoinTokensResponse
steersman.v1.Cluster/ListPodRanges: steersman.v1.ListPodRangesRequest -> steersman.v1.PodRanges
steersman.v1.Cluster/ListUsers: steersman.v1.ListUsersRequest -> steersman.v1.ListUsersResponse
steersman.v1.Cluster/Locate: steersman.v1.LocateRequest -> steersman.v1.Location
steersman.v1.Cluster/Members: steersman.v1.MembersRequest -> steersman.v1.MembersResponse
steersman.v1.Cluster/PromoteMember: steersman.v1.PromoteMemberRequest -> steersman.v1.MembersResponse
steersman.v1.Cluster/RecoverNode: steersman.v1.RecoverNodeRequest -> steersman.v1.NodeRecovery
steersman.v1.Cluster/RemoveMember: steersman.v1.RemoveMemberRequest -> steersman.v1.MembersResponse
steersman.v1.Cluster/RemovePodRange: steersman.v1.PodRangeRequest -> steersman.v1.PodRanges
steersman.v1.Cluster/RevokeJoinToken: steersman.v1.RevokeJoinTokenRequest -> steersman.v1.RevokeJoinTokenResponse
steersman.v1.Cluster/RevokeUser: steersman.v1.RevokeUserRequest -> steersman.v1.RevokeUserResponse
steersman.v1.Cluster/RunBackupSchedule: steersman.v1.BackupScheduleRequest -> steersman.v1.BackupScheduleStatus
steersman.v1.Cluster/SaveSnapshot: steersman.v1.SaveSnapshotRequest -> stream steersman.v1.SnapshotPart
steersman.v1.Cluster/SetBackupSchedule: steersman.v1.SetBackupScheduleRequest -> steersman.v1.BackupScheduleStatus
steersman.v1.Cluster/Status: steersman.v1.ClusterStatusRequest -> steersman.v1.ClusterStatus
steersman.v1.Cluster/TransferLeader: steersman.v1.TransferLeaderRequest -> steersman.v1.ClusterStatus
steersman.v1.ClusterStatus.answering_member: 2 string
steersman.v1.ClusterStatus.cluster_id: 1 string
steersman.v1.ClusterStatus.in_lab: 10 bool
steersman.v1.ClusterStatus.kubernetes_version: 8 string
steersman.v1.ClusterStatus.last_log_term: 9 uint64
steersman.v1.ClusterStatus.leader: 3 string
steersman.v1.ClusterStatus.members: 6 repeated steersman.v1.Member
steersman.v1.ClusterStatus.revision: 5 int64
steersman.v1.ClusterStatus.term: 4 uint64
steersman.v1.ClusterStatus.version: 7 string
steersman.v1.CreateJoinTokenRequest.control: 4 bool
steersman.v1.CreateJoinTokenRequest.description: 3 string
steersman.v1.CreateJoinTokenRequest.ttl_seconds: 1 int64
steersman.v1.CreateJoinTokenRequest.uses: 2 int32
steersman.v1.CreateRequest.name: 5 string
steersman.v1.CreateRequest.namespace: 3 string
steersman.v1.CreateRequest.object: 1 steersman.v1.Object
steersman.v1.CreateRequest.options: 2 steersman.v1.WriteOptions
steersman.v1.CreateRequest.subresource: 4 string
steersman.v1.CreateRequest.type: 6 steersman.v1.Type
steersman.v1.DeleteCollectionRequest.delete: 2 steersman.v1.DeleteRequest
steersman.v1.DeleteCollectionRequest.list: 1 steersman.v1.ListRequest
steersman.v1.DeleteRequest.Propagation.BACKGROUND: '1'
steersman.v1.DeleteRequest.Propagation.FOREGROUND: '2'
steersman.v1.DeleteRequest.Propagation.ORPHAN: '3'
steersman.v1.DeleteRequest.Propagation.PROPAGATION_UNSPECIFIED: '0'
steersman.v1.DeleteRequest.grace_period_seconds: 5 int64
steersman.v1.DeleteRequest.name: 3 string
steersman.v1.DeleteRequest.namespace: 2 string
steersman.v1.DeleteRequest.options: 7 steersman.v1.WriteOptions
steersman.v1.DeleteRequest.preconditions: 6 steersman.v1.Preconditions
steersman.v1.DeleteRequest.propagation: 4 steersman.v1.DeleteRequest.Propagation
steersman.v1.DeleteRequest.type: 1 steersman.v1.Type
steersman.v1.DialStart.namespace: 1 string
steersman.v1.DialStart.pod: 2 string
steersman.v1.DialStart.pod_address: 4 bool
steersman.v1.DialStart.port: 3 uint32
steersman.v1.Encryption/EncryptionStatus: steersman.v1.EncryptionStatusRequest -> steersman.v1.EncryptionStatusResponse
steersman.v1.Encryption/ReportEncryption: steersman.v1.ReportEncryptionRequest -> steersman.v1.ReportEncryptionResponse
steersman.v1.Encryption/RotateEncryption: steersman.v1.RotateEncryptionRequest -> steersman.v1.EncryptionStatusResponse
steersman.v1.EncryptionStatusResponse.done: 3 bool
steersman.v1.EncryptionStatusResponse.droppable: 4 repeated string
steersman.v1.EncryptionStatusResponse.members: 1 repeated steersman.v1.MemberEncryption
steersman.v1.EncryptionStatusResponse.requested: 2 int64
steersman.v1.ErrorTrailer.Detail.status: 2 steersman.v1.Status
steersman.v1.ErrorTrailer.Detail.type_url: 1 string
steersman.v1.ErrorTrailer.details: 3 repeated steersman.v1.ErrorTrailer.Detail
steersman.v1.EtcdMember.address: 3 string
steersman.v1.EtcdMember.db_in_use: 9 int64
steersman.v1.EtcdMember.db_size: 8 int64
steersman.v1.EtcdMember.id: 1 string
steersman.v1.EtcdMember.leader: 4 bool
steersman.v1.EtcdMember.learner: 5 bool
steersman.v1.EtcdMember.name: 2 string
steersman.v1.EtcdMember.problem: 10 string
steersman.v1.EtcdMember.reachable: 6 bool
steersman.v1.EtcdMember.version: 7 string
steersman.v1.ExecStart.await_input_end: 10 bool
steersman.v1.ExecStart.command: 4 repeated string
steersman.v1.ExecStart.container: 3 string
steersman.v1.ExecStart.namespace: 1 string
steersman.v1.ExecStart.outlives_client: 9 bool
steersman.v1.ExecStart.pod: 2 string
steersman.v1.ExecStart.stderr: 7 bool
steersman.v1.ExecStart.stdin: 5 bool
steersman.v1.ExecStart.stdout: 6 bool
steersman.v1.ExecStart.tty: 8 bool
steersman.v1.ExecStart.user: 11 string
steersman.v1.ExecStart.user_command: 12 repeated string
steersman.v1.ExitStatus.code: 1 int32
steersman.v1.ExitStatus.error: 2 string
steersman.v1.ExportKeysResponse.FilesEntry.key: 1 string
steersman.v1.ExportKeysResponse.FilesEntry.value: 2 bytes
steersman.v1.ExportKeysResponse.files: 1 repeated steersman.v1.ExportKeysResponse.FilesEntry
steersman.v1.FieldChange.after: 3 string
steersman.v1.FieldChange.before: 2 string
steersman.v1.FieldChange.path: 1 string
steersman.v1.FitRequest.Assumed.node: 2 string
steersman.v1.FitRequest.Assumed.pod: 1 bytes
steersman.v1.FitRequest.assumed: 2 repeated steersman.v1.FitRequest.Assumed
steersman.v1.FitRequest.lost_node: 3 string
steersman.v1.FitRequest.pods: 1 repeated bytes
steersman.v1.FitResponse.nodes: 1 repeated string
steersman.v1.FitResponse.refused: 2 string
steersman.v1.Forecast.Move.new: 2 steersman.v1.Forecast.Thing
steersman.v1.Forecast.Move.old: 1 steersman.v1.Forecast.Thing
steersman.v1.Forecast.Thing.api_version: 1 string
steersman.v1.Forecast.Thing.changes: 8 repeated steersman.v1.FieldChange
steersman.v1.Forecast.Thing.kind: 2 string
steersman.v1.Forecast.Thing.name: 4 string
steersman.v1.Forecast.Thing.namespace: 3 string
steersman.v1.Forecast.Thing.node: 5 string
steersman.v1.Forecast.Thing.reason: 7 string
steersman.v1.Forecast.Thing.workload: 6 string
steersman.v1.Forecast.assumptions: 11 repeated string
steersman.v1.Forecast.changed: 5 repeated steersman.v1.Forecast.Thing
steersman.v1.Forecast.endangered: 12 repeated steersman.v1.Forecast.Thing
steersman.v1.Forecast.failed_policies: 13 repeated steersman.v1.Forecast.Thing
steersman.v1.Forecast.hidden: 10 int32
steersman.v1.Forecast.made: 4 repeated steersman.v1.Forecast.Thing
steersman.v1.Forecast.moved: 7 repeated steersman.v1.Forecast.Move
steersman.v1.Forecast.pending: 8 repeated steersman.v1.Forecast.Thing
steersman.v1.Forecast.refused: 3 repeated steersman.v1.Forecast.Thing
steersman.v1.Forecast.removed: 6 repeated steersman.v1.Forecast.Thing
steersman.v1.Forecast.revision: 1 int64
steersman.v1.Forecast.seconds: 2 double
steersman.v1.Forecast.unready: 9 repeated steersman.v1.Forecast.Thing
steersman.v1.GetNodeRecoveryRequest.id: 1 string
steersman.v1.GetNodeRecoveryRequest.known_steps: 2 uint32
steersman.v1.GetRequest.as_table: 6 bool
steersman.v1.GetRequest.at: 7 string
steersman.v1.GetRequest.name: 3 string
steersman.v1.GetRequest.namespace: 2 string
steersman.v1.GetRequest.revision: 4 int64
steersman.v1.GetRequest.subresource: 5 string
steersman.v1.GetRequest.type: 1 steersman.v1.Type
steersman.v1.HistoryEntry.before_forgotten: 7 bool
steersman.v1.HistoryEntry.cause: 4 steersman.v1.Cause
steersman.v1.HistoryEntry.chain: 5 repeated steersman.v1.HistoryLink
steersman.v1.HistoryEntry.changes: 6 repeated steersman.v1.FieldChange
steersman.v1.HistoryEntry.create_revision: 9 int64
steersman.v1.HistoryEntry.kind: 3 steersman.v1.WatchEvent.Kind
steersman.v1.HistoryEntry.object: 8 steersman.v1.Object
steersman.v1.HistoryEntry.revision: 1 int64
steersman.v1.HistoryEntry.time: 2 string
steersman.v1.HistoryLink.actor: 2 string
steersman.v1.HistoryLink.revision: 1 int64
steersman.v1.HistoryLink.time: 3 string
steersman.v1.HistoryRequest.limit: 4 int32
steersman.v1.HistoryRequest.name: 3 string
steersman.v1.HistoryRequest.namespace: 2 string
steersman.v1.HistoryRequest.type: 1 steersman.v1.Type
steersman.v1.HistoryResponse.entries: 1 repeated steersman.v1.HistoryEntry
steersman.v1.HistoryResponse.more: 4 bool
steersman.v1.HistoryResponse.oldest_revision: 2 int64
steersman.v1.HistoryResponse.oldest_time: 3 string
steersman.v1.InspectStart.node: 1 string
steersman.v1.InspectStart.question: 2 bytes
steersman.v1.Ipv6Ranges.cluster_cidr: 1 string
steersman.v1.Ipv6Ranges.service_cidr: 2 string
steersman.v1.JoinToken.ca_hash: 2 string
steersman.v1.JoinToken.control: 6 bool
steersman.v1.JoinToken.description: 5 string
steersman.v1.JoinToken.expires: 3 string
steersman.v1.JoinToken.token: 1 string
steersman.v1.JoinToken.uses_left: 4 int32
steersman.v1.KeptLogsRequest.label_selector: 6 string
steersman.v1.KeptLogsRequest.namespace: 1 string
steersman.v1.KeptLogsRequest.owner_kind: 3 string
steersman.v1.KeptLogsRequest.owner_name: 4 string
steersman.v1.KeptLogsRequest.owner_uid: 5 string
steersman.v1.KeptLogsRequest.pod: 2 string
steersman.v1.KeptLogsRequest.since_seconds: 7 int64
steersman.v1.KeptLogsRequest.since_time: 8 string
steersman.v1.KeptLogsResponse.json: 1 bytes
steersman.v1.KindInfo.api_version: 1 string
steersman.v1.KindInfo.categories: 8 repeated string
steersman.v1.KindInfo.kind: 2 string
steersman.v1.KindInfo.namespaced: 6 bool
steersman.v1.KindInfo.plural: 3 string
steersman.v1.KindInfo.short_names: 5 repeated string
steersman.v1.KindInfo.singular: 4 string
steersman.v1.KindInfo.stored_as: 10 string
steersman.v1.KindInfo.subresources: 9 repeated string
steersman.v1.KindInfo.verbs: 7 repeated string
steersman.v1.KindsResponse.kinds: 1 repeated steersman.v1.KindInfo
steersman.v1.ListJoinTokensResponse.tokens: 1 repeated steersman.v1.JoinToken
steersman.v1.ListRequest.as_table: 9 bool
steersman.v1.ListRequest.at: 10 string
steersman.v1.ListRequest.continue_token: 6 string
steersman.v1.ListRequest.field_selector: 4 string
steersman.v1.ListRequest.label_selector: 3 string
steersman.v1.ListRequest.limit: 5 int32
steersman.v1.ListRequest.namespace: 2 string
steersman.v1.ListRequest.revision: 7 int64
steersman.v1.ListRequest.stale_ok: 8 bool
steersman.v1.ListRequest.type: 1 steersman.v1.Type
steersman.v1.ListResponse.continue_token: 3 string
steersman.v1.ListResponse.items: 6 bytes
steersman.v1.ListResponse.remaining: 4 int64
steersman.v1.ListResponse.revision: 2 int64
steersman.v1.ListResponse.table: 5 bytes
steersman.v1.ListResponse.warnings: 7 repeated string
steersman.v1.ListUsersResponse.users: 1 repeated steersman.v1.User
steersman.v1.LocateRequest.boot_id: 2 string
steersman.v1.LocateRequest.machine_id: 1 string
steersman.v1.Location.is_lab: 1 bool
steersman.v1.Location.node: 2 string
steersman.v1.LogsRequest.all_runs: 13 bool
steersman.v1.LogsRequest.complete: 12 bool
steersman.v1.LogsRequest.container: 3 string
steersman.v1.LogsRequest.follow: 4 bool
steersman.v1.LogsRequest.limit_bytes: 10 int64
steersman.v1.LogsRequest.namespace: 1 string
steersman.v1.LogsRequest.pod: 2 string
steersman.v1.LogsRequest.previous: 5 bool
steersman.v1.LogsRequest.since_seconds: 8 int64
steersman.v1.LogsRequest.since_time: 9 string
steersman.v1.LogsRequest.stream: 11 string
steersman.v1.LogsRequest.tail_lines: 7 int64
steersman.v1.LogsRequest.timestamps: 6 bool
steersman.v1.LogsResponse.data: 1 bytes
steersman.v1.Member.Role.CANDIDATE: '2'
steersman.v1.Member.Role.FOLLOWER: '1'
steersman.v1.Member.Role.LEADER: '3'
steersman.v1.Member.Role.LEARNER: '4'
steersman.v1.Member.Role.ROLE_UNSPECIFIED: '0'
steersman.v1.Member.grpc_address: 3 string
steersman.v1.Member.match_index: 5 uint64
steersman.v1.Member.name: 1 string
steersman.v1.Member.problem: 7 string
steersman.v1.Member.raft_address: 2 string
steersman.v1.Member.reachable: 6 bool
steersman.v1.Member.role: 4 steersman.v1.Member.Role
steersman.v1.MemberEncryption.keys: 2 repeated string
steersman.v1.MemberEncryption.name: 1 string
steersman.v1.MemberEncryption.on_disk: 4 repeated string
steersman.v1.MemberEncryption.problem: 6 string
steersman.v1.MemberEncryption.rewritten: 5 int64
steersman.v1.MemberEncryption.seals_with: 3 string
steersman.v1.MembersRequest.probe: 1 string
steersman.v1.MembersResponse.ProbedEntry.key: 1 string
steersman.v1.MembersResponse.ProbedEntry.value: 2 bool
steersman.v1.MembersResponse.cluster_id: 1 string
steersman.v1.MembersResponse.commit_index: 5 uint64
steersman.v1.MembersResponse.etcd: 10 repeated steersman.v1.EtcdMember
steersman.v1.MembersResponse.last_index: 4 uint64
steersman.v1.MembersResponse.leader: 2 string
steersman.v1.MembersResponse.majority: 8 int32
steersman.v1.MembersResponse.members: 6 repeated steersman.v1.Member
steersman.v1.MembersResponse.probed: 11 repeated steersman.v1.MembersResponse.ProbedEntry
steersman.v1.MembersResponse.term: 3 uint64
steersman.v1.MembersResponse.voters: 7 int32
steersman.v1.MembersResponse.well: 9 int32
steersman.v1.MomentRequest.at: 1 string
steersman.v1.MomentResponse.at: 2 string
steersman.v1.MomentResponse.oldest_revision: 4 int64
steersman.v1.MomentResponse.oldest_time: 5 string
steersman.v1.MomentResponse.revision: 1 int64
steersman.v1.MomentResponse.simulates_undo: 6 bool
steersman.v1.MomentResponse.time: 3 string
steersman.v1.NodeRecovery.Step.text: 1 string
steersman.v1.NodeRecovery.Step.total_bytes: 3 uint64
steersman.v1.NodeRecovery.Step.warning: 2 bool
steersman.v1.NodeRecovery.done_bytes: 2 uint64
steersman.v1.NodeRecovery.result: 3 steersman.v1.BackupJobResult
steersman.v1.NodeRecovery.steps: 1 repeated steersman.v1.NodeRecovery.Step
steersman.v1.NodeRecoveryPlan.Claim.action: 2 string
steersman.v1.NodeRecoveryPlan.Claim.backup: 4 string
steersman.v1.NodeRecoveryPlan.Claim.backup_time: 5 string
steersman.v1.NodeRecoveryPlan.Claim.failover_copy: 8 bool
steersman.v1.NodeRecoveryPlan.Claim.live_reason: 6 string
steersman.v1.NodeRecoveryPlan.Claim.lost_since: 9 string
steersman.v1.NodeRecoveryPlan.Claim.lost_until: 10 string
steersman.v1.NodeRecoveryPlan.Claim.name: 1 string
steersman.v1.NodeRecoveryPlan.Claim.node: 3 string
steersman.v1.NodeRecoveryPlan.Claim.problem: 7 string
steersman.v1.NodeRecoveryPlan.Pod.action: 2 string
steersman.v1.NodeRecoveryPlan.Pod.name: 1 string
steersman.v1.NodeRecoveryPlan.Workload.name: 2 string
steersman.v1.NodeRecoveryPlan.Workload.namespace: 1 string
steersman.v1.NodeRecoveryPlan.Workload.pods: 4 uint32
steersman.v1.NodeRecoveryPlan.Workload.uid: 3 string
steersman.v1.NodeRecoveryPlan.attachments: 3 repeated string
steersman.v1.NodeRecoveryPlan.claims: 1 repeated steersman.v1.NodeRecoveryPlan.Claim
steersman.v1.NodeRecoveryPlan.last_contact: 10 string
steersman.v1.NodeRecoveryPlan.node_exists: 6 bool
steersman.v1.NodeRecoveryPlan.node_has_returned: 7 bool
steersman.v1.NodeRecoveryPlan.node_is_running: 9 bool
steersman.v1.NodeRecoveryPlan.pods: 2 repeated steersman.v1.NodeRecoveryPlan.Pod
steersman.v1.NodeRecoveryPlan.recovered: 11 repeated steersman.v1.NodeRecoveryPlan.Claim
steersman.v1.NodeRecoveryPlan.takes_named_backups: 8 bool
steersman.v1.NodeRecoveryPlan.warnings: 5 repeated string
steersman.v1.NodeRecoveryPlan.workloads: 4 repeated steersman.v1.NodeRecoveryPlan.Workload
steersman.v1.Object.api_version: 1 string
steersman.v1.Object.cause: 8 steersman.v1.Cause
steersman.v1.Object.json: 7 bytes
steersman.v1.Object.kind: 2 string
steersman.v1.Object.name: 4 string
steersman.v1.Object.namespace: 3 string
steersman.v1.Object.revision: 6 int64
steersman.v1.Object.uid: 5 string
steersman.v1.ObjectResponse.object: 1 steersman.v1.Object
steersman.v1.Objects/Apply: steersman.v1.ApplyRequest -> steersman.v1.WriteResponse
steersman.v1.Objects/Batch: steersman.v1.BatchRequest -> steersman.v1.BatchResponse
steersman.v1.Objects/Changes: steersman.v1.ChangesRequest -> steersman.v1.ChangesResponse
steersman.v1.Objects/CheckProxies: steersman.v1.CheckProxiesRequest -> steersman.v1.CheckProxiesResponse
steersman.v1.Objects/Create: steersman.v1.CreateRequest -> steersman.v1.WriteResponse
steersman.v1.Objects/Delete: steersman.v1.DeleteRequest -> steersman.v1.WriteResponse
steersman.v1.Objects/DeleteCollection: steersman.v1.DeleteCollectionRequest -> steersman.v1.ListResponse
steersman.v1.Objects/Get: steersman.v1.GetRequest -> steersman.v1.ObjectResponse
steersman.v1.Objects/History: steersman.v1.HistoryRequest -> steersman.v1.HistoryResponse
steersman.v1.Objects/KeptLogs: steersman.v1.KeptLogsRequest -> steersman.v1.KeptLogsResponse
steersman.v1.Objects/Kinds: steersman.v1.KindsRequest -> steersman.v1.KindsResponse
steersman.v1.Objects/List: steersman.v1.ListRequest -> steersman.v1.ListResponse
steersman.v1.Objects/Moment: steersman.v1.MomentRequest -> steersman.v1.MomentResponse
steersman.v1.Objects/Patch: steersman.v1.PatchRequest -> steersman.v1.WriteResponse
steersman.v1.Objects/Problems: steersman.v1.ProblemsRequest -> steersman.v1.ProblemsResponse
steersman.v1.Objects/ReadKeptLog: steersman.v1.ReadKeptLogRequest -> steersman.v1.ReadKeptLogResponse
steersman.v1.Objects/Schema: steersman.v1.SchemaRequest -> steersman.v1.SchemaResponse
steersman.v1.Objects/Sequence: steersman.v1.SequenceRequest -> steersman.v1.SequenceResponse
steersman.v1.Objects/SurveyData: steersman.v1.SurveyDataRequest -> steersman.v1.SurveyDataResponse
steersman.v1.Objects/Trace: steersman.v1.TraceRequest -> steersman.v1.TraceResponse
steersman.v1.Objects/Undo: steersman.v1.UndoRequest -> steersman.v1.UndoResponse
steersman.v1.Objects/Update: steersman.v1.UpdateRequest -> steersman.v1.WriteResponse
steersman.v1.Objects/Watch: steersman.v1.WatchRequest -> stream steersman.v1.WatchResponse
steersman.v1.Objects/Why: steersman.v1.WhyRequest -> steersman.v1.WhyResponse
steersman.v1.Offer.FreeEntry.key: 1 string
steersman.v1.Offer.FreeEntry.value: 2 string
steersman.v1.Offer.LabelsEntry.key: 1 string
steersman.v1.Offer.LabelsEntry.value: 2 string
steersman.v1.Offer.free: 2 repeated steersman.v1.Offer.FreeEntry
steersman.v1.Offer.labels: 3 repeated steersman.v1.Offer.LabelsEntry
steersman.v1.Offer.node: 1 string
steersman.v1.Offer.unschedulable: 4 bool
steersman.v1.OffersRequest.scheduler_name: 1 string
steersman.v1.OffersRequest.wait_seconds: 2 int32
steersman.v1.OffersResponse.offers: 2 repeated steersman.v1.Offer
steersman.v1.OffersResponse.pods: 1 repeated steersman.v1.PendingPod
steersman.v1.PageHead.content_type: 2 string
steersman.v1.PageHead.status: 1 int32
steersman.v1.PageStart.node: 1 string
steersman.v1.PageStart.path: 2 string
steersman.v1.PageStart.query: 3 string
steersman.v1.PatchRequest.Format.APPLY: '4'
steersman.v1.PatchRequest.Format.FORMAT_UNSPECIFIED: '0'
steersman.v1.PatchRequest.Format.JSON: '1'
steersman.v1.PatchRequest.Format.MERGE: '2'
steersman.v1.PatchRequest.Format.STRATEGIC: '3'
steersman.v1.PatchRequest.force: 8 bool
steersman.v1.PatchRequest.format: 4 steersman.v1.PatchRequest.Format
steersman.v1.PatchRequest.name: 3 string
steersman.v1.PatchRequest.namespace: 2 string
steersman.v1.PatchRequest.options: 7 steersman.v1.WriteOptions
steersman.v1.PatchRequest.patch: 5 bytes
steersman.v1.PatchRequest.subresource: 6 string
steersman.v1.PatchRequest.type: 1 steersman.v1.Type
steersman.v1.PendingPod.nodes: 2 repeated string
steersman.v1.PendingPod.pod: 1 steersman.v1.Object
steersman.v1.PendingPod.refused: 3 string
steersman.v1.PodRange.capacity: 3 uint32
steersman.v1.PodRange.cidr: 1 string
steersman.v1.PodRange.nodes: 2 uint32
steersman.v1.PodRangeRequest.cidr: 1 string
steersman.v1.PodRanges.ranges: 1 repeated steersman.v1.PodRange
steersman.v1.Preconditions.revision: 2 int64
steersman.v1.Preconditions.uid: 1 string
steersman.v1.ProblemsRequest.namespace: 1 string
steersman.v1.ProblemsRequest.since: 2 string
steersman.v1.ProblemsResponse.json: 1 bytes
steersman.v1.PromoteMemberRequest.name: 1 string
steersman.v1.ReadKeptLogRequest.container: 5 string
steersman.v1.ReadKeptLogRequest.namespace: 1 string
steersman.v1.ReadKeptLogRequest.node: 4 string
steersman.v1.ReadKeptLogRequest.pod: 2 string
steersman.v1.ReadKeptLogRequest.pod_uid: 3 string
steersman.v1.ReadKeptLogRequest.previous: 6 bool
steersman.v1.ReadKeptLogRequest.since_seconds: 9 int64
steersman.v1.ReadKeptLogRequest.since_time: 10 string
steersman.v1.ReadKeptLogRequest.tail_lines: 8 int64
steersman.v1.ReadKeptLogRequest.timestamps: 7 bool
steersman.v1.ReadKeptLogResponse.data: 1 bytes
steersman.v1.RecoverNodeRequest.BackupsEntry.key: 1 string
steersman.v1.RecoverNodeRequest.BackupsEntry.value: 2 string
steersman.v1.RecoverNodeRequest.NamedBackupsEntry.key: 1 string
steersman.v1.RecoverNodeRequest.NamedBackupsEntry.value: 2 string
steersman.v1.RecoverNodeRequest.backups: 5 repeated steersman.v1.RecoverNodeRequest.BackupsEntry
steersman.v1.RecoverNodeRequest.dry_run: 3 bool
steersman.v1.RecoverNodeRequest.id: 1 string
steersman.v1.RecoverNodeRequest.named_backups: 6 repeated steersman.v1.RecoverNodeRequest.NamedBackupsEntry
steersman.v1.RecoverNodeRequest.node: 2 string
steersman.v1.RecoverNodeRequest.only_missing_data: 7 bool
steersman.v1.RecoverNodeRequest.start_empty: 4 repeated string
steersman.v1.RemoveMemberRequest.name: 1 string
steersman.v1.ReportEncryptionRequest.member: 1 steersman.v1.MemberEncryption
steersman.v1.ReportPart.data: 1 bytes
steersman.v1.ReportRequest.include_values: 2 bool
steersman.v1.ReportRequest.since: 1 string
steersman.v1.RevokeJoinTokenRequest.id: 1 string
steersman.v1.RevokeUserRequest.keep_pem: 3 bytes
steersman.v1.RevokeUserRequest.name: 1 string
steersman.v1.RevokeUserRequest.only_pem: 2 bytes
steersman.v1.RevokeUserResponse.known: 1 bool
steersman.v1.Scheduling/Bind: steersman.v1.BindRequest -> steersman.v1.BindResponse
steersman.v1.Scheduling/Fit: steersman.v1.FitRequest -> steersman.v1.FitResponse
steersman.v1.Scheduling/Offers: steersman.v1.OffersRequest -> steersman.v1.OffersResponse
steersman.v1.SchemaRequest.type: 1 steersman.v1.Type
steersman.v1.SchemaResponse.kind: 1 steersman.v1.KindInfo
steersman.v1.SchemaResponse.root: 2 string
steersman.v1.SchemaResponse.schemas: 3 bytes
steersman.v1.SequenceRequest.stop_on_error: 2 bool
steersman.v1.SequenceRequest.writes: 1 repeated steersman.v1.BatchRequest.Write
steersman.v1.SequenceResponse.results: 1 repeated steersman.v1.BatchResponse.Result
steersman.v1.SetBackupScheduleRequest.credentials: 2 steersman.v1.BackupCredentials
steersman.v1.SetBackupScheduleRequest.schedule: 1 steersman.v1.BackupSchedule
steersman.v1.Simulation/Report: steersman.v1.ReportRequest -> stream steersman.v1.ReportPart
steersman.v1.Simulation/Simulate: stream steersman.v1.SimulationRequest -> stream steersman.v1.SimulationResponse
steersman.v1.SimulationRequest.Call.method: 1 string
steersman.v1.SimulationRequest.Call.request: 2 bytes
steersman.v1.SimulationRequest.KillNodes.names: 1 repeated string
steersman.v1.SimulationRequest.Wait.seconds: 1 double
steersman.v1.SimulationRequest.call: 1 steersman.v1.SimulationRequest.Call
steersman.v1.SimulationRequest.foretell: 4 steersman.v1.SimulationRequest.Foretell
steersman.v1.SimulationRequest.kill_nodes: 3 steersman.v1.SimulationRequest.KillNodes
steersman.v1.SimulationRequest.wait: 2 steersman.v1.SimulationRequest.Wait
steersman.v1.SimulationResponse.answer: 2 bytes
steersman.v1.SimulationResponse.changed: 3 bool
steersman.v1.SimulationResponse.error: 1 steersman.v1.Status
steersman.v1.SimulationResponse.forecast: 4 steersman.v1.Forecast
steersman.v1.SnapshotChunk.crc32: 3 fixed32
steersman.v1.SnapshotChunk.data: 2 bytes
steersman.v1.SnapshotChunk.number: 1 uint64
steersman.v1.SnapshotHeader.cluster_id: 2 string
steersman.v1.SnapshotHeader.compacted: 6 int64
steersman.v1.SnapshotHeader.format: 1 uint32
steersman.v1.SnapshotHeader.keys: 11 uint64
steersman.v1.SnapshotHeader.member: 3 string
steersman.v1.SnapshotHeader.raft_index: 7 uint64
steersman.v1.SnapshotHeader.raft_term: 8 uint64
steersman.v1.SnapshotHeader.records: 10 uint64
steersman.v1.SnapshotHeader.revision: 5 int64
steersman.v1.SnapshotHeader.taken: 9 string
steersman.v1.SnapshotHeader.version: 4 string
steersman.v1.SnapshotPart.chunk: 2 steersman.v1.SnapshotChunk
steersman.v1.SnapshotPart.header: 1 steersman.v1.SnapshotHeader
steersman.v1.SnapshotPart.trailer: 3 steersman.v1.SnapshotTrailer
steersman.v1.SnapshotTrailer.bytes: 2 uint64
steersman.v1.SnapshotTrailer.chunks: 1 uint64
steersman.v1.SnapshotTrailer.sha256: 3 bytes
steersman.v1.Status.StatusCause.field: 3 string
steersman.v1.Status.StatusCause.message: 2 string
steersman.v1.Status.StatusCause.reason: 1 string
steersman.v1.Status.causes: 7 repeated steersman.v1.Status.StatusCause
steersman.v1.Status.code: 1 int32
steersman.v1.Status.group: 4 string
steersman.v1.Status.kind: 5 string
steersman.v1.Status.message: 3 string
steersman.v1.Status.name: 6 string
steersman.v1.Status.reason: 2 string
steersman.v1.Status.retry_after_seconds: 8 int32
steersman.v1.StreamFrame.Refused.cause: 4 string
steersman.v1.StreamFrame.Refused.code: 1 int32
steersman.v1.StreamFrame.Refused.message: 3 string
steersman.v1.StreamFrame.Refused.reason: 2 string
steersman.v1.StreamFrame.StreamOpened.asks_about: 2 string
steersman.v1.StreamFrame.StreamOpened.stream_id: 1 string
steersman.v1.StreamFrame.attach: 11 steersman.v1.AttachStart
steersman.v1.StreamFrame.client_gone: 19 bool
steersman.v1.StreamFrame.close_stdin: 5 bool
steersman.v1.StreamFrame.dial: 12 steersman.v1.DialStart
steersman.v1.StreamFrame.exec: 1 steersman.v1.ExecStart
steersman.v1.StreamFrame.exit: 9 steersman.v1.ExitStatus
steersman.v1.StreamFrame.headed: 14 steersman.v1.PageHead
steersman.v1.StreamFrame.inspect: 18 steersman.v1.InspectStart
steersman.v1.StreamFrame.logs: 2 steersman.v1.LogsRequest
steersman.v1.StreamFrame.opened: 3 steersman.v1.StreamFrame.StreamOpened
steersman.v1.StreamFrame.page: 13 steersman.v1.PageStart
steersman.v1.StreamFrame.refused: 10 steersman.v1.StreamFrame.Refused
steersman.v1.StreamFrame.resize: 6 steersman.v1.TerminalSize
steersman.v1.StreamFrame.stderr: 8 bytes
steersman.v1.StreamFrame.stdin: 4 bytes
steersman.v1.StreamFrame.stdout: 7 bytes
steersman.v1.StreamFrame.volume_end: 17 steersman.v1.VolumeEnd
steersman.v1.StreamFrame.volumes: 15 steersman.v1.VolumesStart
steersman.v1.StreamFrame.volumes_ready: 16 steersman.v1.VolumesReady
steersman.v1.Streams/Attach: stream steersman.v1.StreamFrame -> stream steersman.v1.StreamFrame
steersman.v1.Streams/Exec: stream steersman.v1.StreamFrame -> stream steersman.v1.StreamFrame
steersman.v1.Streams/Inspect: stream steersman.v1.StreamFrame -> stream steersman.v1.StreamFrame
steersman.v1.Streams/Logs: steersman.v1.LogsRequest -> stream steersman.v1.LogsResponse
steersman.v1.Streams/NodePage: stream steersman.v1.StreamFrame -> stream steersman.v1.StreamFrame
steersman.v1.Streams/PortForward: stream steersman.v1.StreamFrame -> stream steersman.v1.StreamFrame
steersman.v1.Streams/Volumes: stream steersman.v1.StreamFrame -> stream steersman.v1.StreamFrame
steersman.v1.SurveyDataRequest.json: 1 bytes
steersman.v1.SurveyDataResponse.json: 1 bytes
steersman.v1.TerminalSize.height: 2 uint32
steersman.v1.TerminalSize.width: 1 uint32
steersman.v1.TraceRequest.change: 1 steersman.v1.ChangeName
steersman.v1.TraceResponse.json: 1 bytes
steersman.v1.TransferLeaderRequest.member: 1 string
steersman.v1.Type.api_version: 1 string
steersman.v1.Type.kind: 2 string
steersman.v1.Type.resource: 3 string
steersman.v1.UndoRequest.change: 1 steersman.v1.ChangeName
steersman.v1.UndoRequest.confirm: 3 string
steersman.v1.UndoRequest.dry_run: 2 bool
steersman.v1.UndoRequest.partial: 4 bool
steersman.v1.UndoRequest.started_at: 5 int64
steersman.v1.UndoResponse.json: 1 bytes
steersman.v1.UpdateRequest.name: 6 string
steersman.v1.UpdateRequest.namespace: 5 string
steersman.v1.UpdateRequest.object: 1 steersman.v1.Object
steersman.v1.UpdateRequest.options: 2 steersman.v1.WriteOptions
steersman.v1.UpdateRequest.subresource: 3 string
steersman.v1.UpdateRequest.type: 4 steersman.v1.Type
steersman.v1.User.certificates: 3 repeated steersman.v1.UserCertificate
steersman.v1.User.name: 1 string
steersman.v1.User.revoked: 2 string
steersman.v1.UserCertificate.expires: 3 string
steersman.v1.UserCertificate.groups: 2 repeated string
steersman.v1.UserCertificate.key: 1 string
steersman.v1.VolumeEnd.files_changed: 10 bool
steersman.v1.VolumeEnd.layout: 2 string
steersman.v1.VolumeEnd.replaced: 3 string
steersman.v1.VolumeEnd.sha256: 1 string
steersman.v1.VolumesReady.PlainReasonsEntry.key: 1 string
steersman.v1.VolumesReady.PlainReasonsEntry.value: 2 string
steersman.v1.VolumesReady.copied_bytes: 31 uint64
steersman.v1.VolumesReady.fingerprint: 40 string
steersman.v1.VolumesReady.holds: 2 bool
steersman.v1.VolumesReady.layered: 12 repeated string
steersman.v1.VolumesReady.lineages: 10 repeated string
steersman.v1.VolumesReady.live_reason: 1 string
steersman.v1.VolumesReady.plain_reasons: 13 repeated steersman.v1.VolumesReady.PlainReasonsEntry
steersman.v1.VolumesReady.stops_writes: 14 bool
steersman.v1.VolumesReady.total_bytes: 30 uint64
steersman.v1.VolumesReady.wants_stamps: 11 bool
steersman.v1.VolumesStart.Mode.CONVERT: '9'
steersman.v1.VolumesStart.Mode.EXPORT: '1'
steersman.v1.VolumesStart.Mode.EXPORT_STEPS: '5'
steersman.v1.VolumesStart.Mode.EXPORT_UNUSED: '2'
steersman.v1.VolumesStart.Mode.IMPORT: '3'
steersman.v1.VolumesStart.Mode.IMPORT_OVERWRITE: '4'
steersman.v1.VolumesStart.Mode.MODE_UNSPECIFIED: '0'
steersman.v1.VolumesStart.docker_volume: 40 string
steersman.v1.VolumesStart.hold: 5 bool
steersman.v1.VolumesStart.lineage: 11 string
steersman.v1.VolumesStart.max_freeze_seconds: 4 uint32
steersman.v1.VolumesStart.max_steps: 20 uint32
steersman.v1.VolumesStart.may_stop_writes: 21 bool
steersman.v1.VolumesStart.mode: 3 steersman.v1.VolumesStart.Mode
steersman.v1.VolumesStart.node: 1 string
steersman.v1.VolumesStart.renames_orphan: 12 bool
steersman.v1.VolumesStart.spare_bytes: 6 uint64
steersman.v1.VolumesStart.volumes: 2 repeated bytes
steersman.v1.VolumesStart.wants_layers: 13 bool
steersman.v1.VolumesStart.wants_lineage: 10 bool
steersman.v1.WatchEvent.Kind.ADDED: '1'
steersman.v1.WatchEvent.Kind.BOOKMARK: '4'
steersman.v1.WatchEvent.Kind.DELETED: '3'
steersman.v1.WatchEvent.Kind.KIND_UNSPECIFIED: '0'
steersman.v1.WatchEvent.Kind.MODIFIED: '2'
steersman.v1.WatchEvent.kind: 1 steersman.v1.WatchEvent.Kind
steersman.v1.WatchEvent.object: 2 steersman.v1.Object
steersman.v1.WatchRequest.as_table: 7 bool
steersman.v1.WatchRequest.bookmarks: 6 bool
steersman.v1.WatchRequest.field_selector: 4 string
steersman.v1.WatchRequest.label_selector: 3 string
steersman.v1.WatchRequest.namespace: 2 string
steersman.v1.WatchRequest.revision: 5 int64
steersman.v1.WatchRequest.type: 1 steersman.v1.Type
steersman.v1.WatchResponse.events: 1 repeated steersman.v1.WatchEvent
steersman.v1.WatchResponse.revision: 2 int64
steersman.v1.WatchResponse.synced: 3 bool
steersman.v1.WhyRequest.at: 4 string
steersman.v1.WhyRequest.client: 6 string
steersman.v1.WhyRequest.name: 3 string
steersman.v1.WhyRequest.namespace: 2 string
steersman.v1.WhyRequest.passive: 10 bool
steersman.v1.WhyRequest.refusal: 8 string
steersman.v1.WhyRequest.since: 5 string
steersman.v1.WhyRequest.type: 1 steersman.v1.Type
steersman.v1.WhyRequest.url: 9 string
steersman.v1.WhyRequest.verb: 7 string
steersman.v1.WhyResponse.json: 1 bytes
steersman.v1.WriteOptions.FieldValidation.FIELD_VALIDATION_UNSPECIFIED: '0'
steersman.v1.WriteOptions.FieldValidation.IGNORE: '1'
steersman.v1.WriteOptions.FieldValidation.STRICT: '3'
steersman.v1.WriteOptions.FieldValidation.WARN: '2'
steersman.v1.WriteOptions.cause: 4 steersman.v1.Cause
steersman.v1.WriteOptions.client: 5 string
steersman.v1.WriteOptions.dry_run: 1 bool
steersman.v1.WriteOptions.field_manager: 2 string
steersman.v1.WriteOptions.field_validation: 3 steersman.v1.WriteOptions.FieldValidation
steersman.v1.WriteResponse.Outcome.CHANGED: '2'
steersman.v1.WriteResponse.Outcome.CREATED: '1'
steersman.v1.WriteResponse.Outcome.DELETED: '4'
steersman.v1.WriteResponse.Outcome.DELETING: '5'
steersman.v1.WriteResponse.Outcome.OUTCOME_UNSPECIFIED: '0'
steersman.v1.WriteResponse.Outcome.UNCHANGED: '3'
steersman.v1.WriteResponse.object: 1 steersman.v1.Object
steersman.v1.WriteResponse.outcome: 2 steersman.v1.WriteResponse.Outcome
steersman.v1.WriteResponse.repeated: 4 bool
steersman.v1.WriteResponse.warnings: 3 repeated string
