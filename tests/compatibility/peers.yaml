control.api.Answer.1: uint64
control.api.Answer.2: bytes
control.api.Answer.3: bytes
control.api.Answer.4: repeated control.api.Answer.AnnotationsEntry
control.api.Answer.AnnotationsEntry.1: string
control.api.Answer.AnnotationsEntry.2: string
control.api.Answers.1: repeated control.api.Answer
control.api.Attribute.1: string
control.api.Attribute.2: repeated string
control.api.Call.1: uint64
control.api.Call.2: string
control.api.Call.3: bytes
control.api.Call.4: string
control.api.Call.5: repeated string
control.api.Call.6: string
control.api.Call.7: uint32
control.api.Call.8: string
control.api.Call.9: repeated control.api.Attribute
control.api.Calls.1: repeated control.api.Call
control.api.Forwarding/Carry: stream control.api.Calls -> stream control.api.Answers
control.raft.Append.1: uint64
control.raft.Append.2: uint64
control.raft.Append.3: repeated control.raft.Entry
control.raft.Append.4: uint64
control.raft.AppendResponse.1: uint64
control.raft.AppendResponse.2: bool
control.raft.AppendResponse.3: uint64
control.raft.AppendResponse.4: uint64
control.raft.Batch.1: string
control.raft.Batch.2: string
control.raft.Batch.3: string
control.raft.Batch.4: string
control.raft.Batch.5: repeated control.raft.Message
control.raft.Batch.6: repeated control.raft.Batch.MovedEntry
control.raft.Batch.MovedEntry.1: string
control.raft.Batch.MovedEntry.2: string
control.raft.Entry.1: uint64
control.raft.Entry.2: uint64
control.raft.Entry.3: uint32
control.raft.Entry.4: bytes
control.raft.Heartbeat.1: uint64
control.raft.Heartbeat.2: uint64
control.raft.HeartbeatResponse.1: uint64
control.raft.HeartbeatResponse.2: bool
control.raft.HeartbeatResponse.3: uint64
control.raft.Message.1: uint64
control.raft.Message.10: control.raft.TimeoutNow
control.raft.Message.2: control.raft.VoteRequest
control.raft.Message.3: control.raft.VoteResponse
control.raft.Message.4: control.raft.Append
control.raft.Message.5: control.raft.AppendResponse
control.raft.Message.6: control.raft.Heartbeat
control.raft.Message.7: control.raft.HeartbeatResponse
control.raft.Message.8: control.raft.ReadIndex
control.raft.Message.9: control.raft.ReadIndexResponse
control.raft.RaftTransport/InstallSnapshot: stream control.raft.SnapshotChunk -> control.raft.SnapshotReceived
control.raft.RaftTransport/SnapshotProgress: control.raft.SnapshotHeader -> control.raft.SnapshotOffset
control.raft.ReadIndex.1: uint64
control.raft.ReadIndexResponse.1: uint64
control.raft.ReadIndexResponse.2: uint64
control.raft.SnapshotChunk.1: control.raft.SnapshotHeader
control.raft.SnapshotChunk.2: uint64
control.raft.SnapshotChunk.3: bytes
control.raft.SnapshotHeader.1: string
control.raft.SnapshotHeader.2: string
control.raft.SnapshotHeader.3: uint64
control.raft.SnapshotHeader.4: uint64
control.raft.SnapshotHeader.5: uint64
control.raft.SnapshotHeader.6: bytes
control.raft.SnapshotOffset.1: uint64
control.raft.VoteRequest.1: uint64
control.raft.VoteRequest.2: uint64
control.raft.VoteRequest.3: bool
control.raft.VoteRequest.4: bool
control.raft.VoteResponse.1: bool
control.raft.VoteResponse.2: bool
control.sessions.Downstream.1: repeated control.sessions.ToSession
control.sessions.Downstream.2: control.sessions.ProxyState
control.sessions.FromSession.1: uint64
control.sessions.FromSession.2: control.sessions.Open
control.sessions.FromSession.3: control.sessions.Resume
control.sessions.FromSession.4: steersman.v1.AgentMessage
control.sessions.FromSession.5: bool
control.sessions.Location.1: string
control.sessions.Open.1: steersman.v1.Hello
control.sessions.Open.2: bytes
control.sessions.ProxyObject.1: string
control.sessions.ProxyObject.2: string
control.sessions.ProxyObject.3: bytes
control.sessions.ProxyState.1: repeated control.sessions.ProxyObject
control.sessions.ProxyState.2: repeated control.sessions.ProxyObject
control.sessions.ProxyState.3: repeated control.sessions.ProxyObject
control.sessions.Renewal.1: string
control.sessions.Renewal.2: bytes
control.sessions.Renewal.3: steersman.v1.RenewRequest
control.sessions.Resume.1: steersman.v1.Hello
control.sessions.Resume.2: double
control.sessions.Resume.3: bytes
control.sessions.Resume.4: steersman.v1.CSIDrivers
control.sessions.SessionRelay/Locate: steersman.v1.StreamFrame -> control.sessions.Location
control.sessions.SessionRelay/Relay: stream control.sessions.Upstream -> stream control.sessions.Downstream
control.sessions.SessionRelay/Renew: control.sessions.Renewal -> steersman.v1.JoinResponse
control.sessions.ToSession.1: uint64
control.sessions.ToSession.2: steersman.v1.GatewayMessage
control.sessions.ToSession.3: steersman.v1.Status
control.sessions.ToSession.4: string
control.sessions.Upstream.1: repeated control.sessions.FromSession
control.sessions.Upstream.2: bool
steersman.v1.Absence.1: double
steersman.v1.Absence.2: bool
steersman.v1.Absence.3: double
steersman.v1.Absence.4: double
steersman.v1.AccountTokenRequest.1: string
steersman.v1.AccountTokenRequest.2: string
steersman.v1.AccountTokenRequest.3: string
steersman.v1.AccountTokenRequest.4: string
steersman.v1.AccountTokenRequest.5: int64
steersman.v1.AccountTokenResponse.1: string
steersman.v1.AccountTokenResponse.2: int64
steersman.v1.AgentMessage.1: steersman.v1.Hello
steersman.v1.AgentMessage.10: steersman.v1.LocalVolume
steersman.v1.AgentMessage.11: steersman.v1.TrashErasure
steersman.v1.AgentMessage.12: steersman.v1.ImageOffer
steersman.v1.AgentMessage.13: steersman.v1.ImageQuery
steersman.v1.AgentMessage.2: steersman.v1.Heartbeat
steersman.v1.AgentMessage.20: steersman.v1.ReplacedData
steersman.v1.AgentMessage.21: steersman.v1.CpuRates
steersman.v1.AgentMessage.3: steersman.v1.StatusReport
steersman.v1.AgentMessage.30: steersman.v1.UnansweredVolume
steersman.v1.AgentMessage.4: steersman.v1.ResourceSamples
steersman.v1.AgentMessage.40: steersman.v1.WaitingRequests
steersman.v1.AgentMessage.50: steersman.v1.RequestCounts
steersman.v1.CSIDriver.1: string
steersman.v1.CSIDriver.2: string
steersman.v1.CSIDriver.3: repeated steersman.v1.CSIDriver.TopologyEntry
steersman.v1.CSIDriver.4: int64
steersman.v1.CSIDriver.TopologyEntry.1: string
steersman.v1.CSIDriver.TopologyEntry.2: string
steersman.v1.CSIDrivers.1: repeated steersman.v1.CSIDriver
steersman.v1.Changes.1: repeated steersman.v1.WatchEvent
steersman.v1.Changes.2: int64
steersman.v1.Changes.3: bool
steersman.v1.Changes.4: repeated steersman.v1.Changes.WorkloadsEntry
steersman.v1.Changes.WorkloadsEntry.1: string
steersman.v1.Changes.WorkloadsEntry.2: steersman.v1.Workload
steersman.v1.ClaimExpansion.1: string
steersman.v1.ClaimExpansion.2: string
steersman.v1.ClaimExpansion.3: string
steersman.v1.ClaimExpansion.4: string
steersman.v1.ClaimExpansion.5: string
steersman.v1.ClaimExpansion.6: bool
steersman.v1.ClaimSample.1: string
steersman.v1.ClaimSample.2: string
steersman.v1.ClaimSample.3: uint64
steersman.v1.ClaimSample.4: uint64
steersman.v1.ClaimSample.5: uint64
steersman.v1.ClaimSample.6: bool
steersman.v1.CloseStream.1: string
steersman.v1.ContainerSample.1: string
steersman.v1.ContainerSample.2: steersman.v1.UsageSample
steersman.v1.CpuRates.1: repeated steersman.v1.CpuRates.MillicoresEntry
steersman.v1.CpuRates.MillicoresEntry.1: string
steersman.v1.CpuRates.MillicoresEntry.2: uint64
steersman.v1.GatewayMessage.1: steersman.v1.Welcome
steersman.v1.GatewayMessage.2: steersman.v1.HeartbeatAck
steersman.v1.GatewayMessage.3: steersman.v1.Changes
steersman.v1.GatewayMessage.4: steersman.v1.StatusAck
steersman.v1.GatewayMessage.5: steersman.v1.OpenStream
steersman.v1.GatewayMessage.50: steersman.v1.RequestQuery
steersman.v1.GatewayMessage.6: steersman.v1.CloseStream
steersman.v1.GatewayMessage.7: bytes
steersman.v1.GatewayMessage.8: steersman.v1.ImageSource
steersman.v1.GatewayMessage.9: steersman.v1.CpuRates
steersman.v1.GrownClaim.1: string
steersman.v1.GrownClaim.2: string
steersman.v1.GrownClaim.3: string
steersman.v1.GrownClaim.4: string
steersman.v1.Heartbeat.1: uint64
steersman.v1.HeartbeatAck.1: uint64
steersman.v1.HeartbeatAck.10: double
steersman.v1.HeartbeatAck.11: double
steersman.v1.HeartbeatAck.2: repeated string
steersman.v1.HeartbeatAck.3: double
steersman.v1.HeartbeatAck.4: double
steersman.v1.Hello.1: string
steersman.v1.Hello.10: bool
steersman.v1.Hello.11: bool
steersman.v1.Hello.12: string
steersman.v1.Hello.2: bytes
steersman.v1.Hello.3: string
steersman.v1.Hello.30: bool
steersman.v1.Hello.31: string
steersman.v1.Hello.4: bool
steersman.v1.Hello.40: steersman.v1.Absence
steersman.v1.Hello.50: string
steersman.v1.Hello.60: repeated string
steersman.v1.Hello.61: string
steersman.v1.Hello.62: string
steersman.v1.ImageOffer.1: uint32
steersman.v1.ImageOffer.2: repeated fixed64
steersman.v1.ImageQuery.1: uint64
steersman.v1.ImageQuery.2: fixed64
steersman.v1.ImageQuery.3: repeated string
steersman.v1.ImageQuery.4: uint32
steersman.v1.ImageSource.1: uint64
steersman.v1.ImageSource.2: string
steersman.v1.ImageSource.3: string
steersman.v1.JoinRequest.1: string
steersman.v1.JoinRequest.2: string
steersman.v1.JoinRequest.3: bytes
steersman.v1.JoinResponse.1: bytes
steersman.v1.JoinResponse.2: bytes
steersman.v1.JoinResponse.3: repeated string
steersman.v1.KubeletAccessRequest.1: bytes
steersman.v1.KubeletAccessRequest.2: string
steersman.v1.KubeletAccessRequest.3: string
steersman.v1.KubeletAccessRequest.4: string
steersman.v1.KubeletAccessResponse.1: bool
steersman.v1.KubeletAccessResponse.2: string
steersman.v1.KubeletAccessResponse.3: string
steersman.v1.KubeletAccessResponse.4: repeated string
steersman.v1.LocalVolume.1: string
steersman.v1.LocalVolume.10: string
steersman.v1.LocalVolume.2: int64
steersman.v1.LocalVolume.3: string
steersman.v1.LocalVolume.4: string
steersman.v1.LocalVolume.5: string
steersman.v1.LocalVolume.6: string
steersman.v1.LocalVolume.7: string
steersman.v1.LocalVolume.8: steersman.v1.LocalVolume.Ancestry
steersman.v1.LocalVolume.9: string
steersman.v1.LocalVolume.Ancestry.1: repeated string
steersman.v1.LocalVolume.Ancestry.2: repeated string
steersman.v1.MeshCertificateRequest.1: string
steersman.v1.MeshCertificateRequest.2: string
steersman.v1.MeshCertificateRequest.3: string
steersman.v1.MeshCertificateRequest.4: bytes
steersman.v1.NodeAddresses.1: string
steersman.v1.NodeAddresses.2: string
steersman.v1.NodeAddresses.3: string
steersman.v1.NodeAddresses.4: string
steersman.v1.NodeBootstrap/Join: steersman.v1.JoinRequest -> steersman.v1.JoinResponse
steersman.v1.NodeBootstrap/PrepareJoin: steersman.v1.PrepareJoinRequest -> steersman.v1.PrepareJoinResponse
steersman.v1.NodeBootstrap/RenewExpired: steersman.v1.RenewExpiredRequest -> steersman.v1.JoinResponse
steersman.v1.NodeGateway/AccountToken: steersman.v1.AccountTokenRequest -> steersman.v1.AccountTokenResponse
steersman.v1.NodeGateway/KubeletAccess: steersman.v1.KubeletAccessRequest -> steersman.v1.KubeletAccessResponse
steersman.v1.NodeGateway/MeshCertificate: steersman.v1.MeshCertificateRequest -> steersman.v1.JoinResponse
steersman.v1.NodeGateway/Renew: steersman.v1.RenewRequest -> steersman.v1.JoinResponse
steersman.v1.NodeGateway/ServingCertificate: steersman.v1.RenewRequest -> steersman.v1.JoinResponse
steersman.v1.NodeGateway/Session: stream steersman.v1.AgentMessage -> stream steersman.v1.GatewayMessage
steersman.v1.NodeGateway/Stream: stream steersman.v1.StreamFrame -> stream steersman.v1.StreamFrame
steersman.v1.OpenStream.1: string
steersman.v1.OpenStream.2: steersman.v1.StreamFrame
steersman.v1.PodNetworkProtection.1: repeated string
steersman.v1.PodNetworkProtection.2: bool
steersman.v1.PodNetworkProtection.3: double
steersman.v1.PodSample.1: string
steersman.v1.PodSample.2: string
steersman.v1.PodSample.3: string
steersman.v1.PodSample.4: repeated steersman.v1.ContainerSample
steersman.v1.PodStatus.1: string
steersman.v1.PodStatus.2: string
steersman.v1.PodStatus.3: string
steersman.v1.PodStatus.4: bytes
steersman.v1.PodStatus.5: bool
steersman.v1.PodStatus.6: int64
steersman.v1.PrepareJoinRequest.1: string
steersman.v1.PrepareJoinRequest.2: string
steersman.v1.PrepareJoinRequest.3: bool
steersman.v1.PrepareJoinRequest.4: bool
steersman.v1.PrepareJoinRequest.5: bool
steersman.v1.PrepareJoinResponse.1: bytes
steersman.v1.PrepareJoinResponse.10: repeated steersman.v1.NodeAddresses
steersman.v1.PrepareJoinResponse.11: bool
steersman.v1.PrepareJoinResponse.2: repeated string
steersman.v1.PrepareJoinResponse.3: bytes
steersman.v1.PrepareJoinResponse.4: repeated steersman.v1.PrepareJoinResponse.KeysEntry
steersman.v1.PrepareJoinResponse.5: string
steersman.v1.PrepareJoinResponse.6: bool
steersman.v1.PrepareJoinResponse.7: repeated string
steersman.v1.PrepareJoinResponse.8: string
steersman.v1.PrepareJoinResponse.9: steersman.v1.PodNetworkProtection
steersman.v1.PrepareJoinResponse.KeysEntry.1: string
steersman.v1.PrepareJoinResponse.KeysEntry.2: bytes
steersman.v1.RenewExpiredRequest.1: bytes
steersman.v1.RenewExpiredRequest.2: bytes
steersman.v1.RenewRequest.1: bytes
steersman.v1.ReplacedData.1: string
steersman.v1.ReplacedData.2: string
steersman.v1.ReplacedData.3: string
steersman.v1.ReplacedData.4: string
steersman.v1.RequestCounts.1: repeated steersman.v1.RequestCounts.RatesEntry
steersman.v1.RequestCounts.2: repeated steersman.v1.RequestCounts.OpenEntry
steersman.v1.RequestCounts.3: bool
steersman.v1.RequestCounts.4: uint64
steersman.v1.RequestCounts.OpenEntry.1: string
steersman.v1.RequestCounts.OpenEntry.2: uint32
steersman.v1.RequestCounts.RatesEntry.1: fixed64
steersman.v1.RequestCounts.RatesEntry.2: double
steersman.v1.RequestQuery.1: uint64
steersman.v1.ResourceSamples.1: uint64
steersman.v1.ResourceSamples.2: uint64
steersman.v1.ResourceSamples.3: steersman.v1.UsageSample
steersman.v1.ResourceSamples.4: repeated steersman.v1.PodSample
steersman.v1.ResourceSamples.5: repeated steersman.v1.ClaimSample
steersman.v1.ResourceSamples.50: steersman.v1.RequestCounts
steersman.v1.StatusAck.1: uint64
steersman.v1.StatusAck.2: int64
steersman.v1.StatusAck.3: repeated steersman.v1.Status
steersman.v1.StatusReport.1: uint64
steersman.v1.StatusReport.2: repeated steersman.v1.PodStatus
steersman.v1.StatusReport.3: bytes
steersman.v1.StatusReport.4: repeated bytes
steersman.v1.StatusReport.5: steersman.v1.CSIDrivers
steersman.v1.StatusReport.6: repeated steersman.v1.GrownClaim
steersman.v1.StatusReport.7: repeated steersman.v1.ClaimExpansion
steersman.v1.TrashErasure.1: string
steersman.v1.TrashErasure.2: int64
steersman.v1.TrashErasure.3: bool
steersman.v1.UnansweredVolume.1: string
steersman.v1.UnansweredVolume.2: int64
steersman.v1.UnansweredVolume.3: string
steersman.v1.UsageSample.1: uint64
steersman.v1.UsageSample.2: uint64
steersman.v1.UsageSample.3: uint64
steersman.v1.UsageSample.4: uint64
steersman.v1.WaitingRequests.1: repeated string
steersman.v1.Welcome.1: double
steersman.v1.Welcome.10: double
steersman.v1.Welcome.11: bytes
steersman.v1.Welcome.12: steersman.v1.PodNetworkProtection
steersman.v1.Welcome.14: bool
steersman.v1.Welcome.2: double
steersman.v1.Welcome.20: repeated string
steersman.v1.Welcome.21: string
steersman.v1.Welcome.3: string
steersman.v1.Welcome.30: string
steersman.v1.Welcome.31: string
steersman.v1.Welcome.32: string
steersman.v1.Welcome.4: string
steersman.v1.Welcome.5: string
steersman.v1.Welcome.6: string
steersman.v1.Welcome.7: string
steersman.v1.Welcome.8: repeated string
steersman.v1.Welcome.9: bool
steersman.v1.Workload.1: string
steersman.v1.Workload.2: string
steersman.v1.Workload.3: string
