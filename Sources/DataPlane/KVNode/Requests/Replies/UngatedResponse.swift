import KVMetadata
import KVWire

/// A response that neither shows a client a stored value nor acknowledges a write, and so waits for no commit. Every
/// other response can leave the node only through its `CommitGate`.
protocol UngatedResponse: Message {}

// For clients
extension AuthenticateResponse: UngatedResponse {}
extension GetShardMapResponse: UngatedResponse {}
extension View: UngatedResponse {}

// For operators
extension GetPlanResponse: UngatedResponse {}
extension GetStatusResponse: UngatedResponse {}
extension GetTopResponse: UngatedResponse {}
extension PolicyReport: UngatedResponse {}
extension RaiseVersionsResponse: UngatedResponse {}
extension RebuildRegistryResponse: UngatedResponse {}
extension RecoverResponse: UngatedResponse {}
extension SettingsReport: UngatedResponse {}

// For other servers, which reach the commit by these messages
extension AppendEntriesResponse: UngatedResponse {}
extension GatherResponse: UngatedResponse {}
extension GetCommitsResponse: UngatedResponse {}
extension GetPositionsResponse: UngatedResponse {}
extension GetRegistryCopyResponse: UngatedResponse {}
extension HeartbeatResponse: UngatedResponse {}
extension IntroduceResponse: UngatedResponse {}
extension ReportFlushesResponse: UngatedResponse {}
extension ReportSubscribersResponse: UngatedResponse {}
