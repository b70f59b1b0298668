import ConformanceVectors
import KVCore
import KVMetadata
import KVWire

/// Our messages, made from the fields that a vector names.
enum VectorMessages {
    /// Builds a message of the vectors, or returns nil if its name is unknown.
    static func make(_ name: String, _ fields: MessageFields) -> (any Message)? {
        switch name {
        case "GetRequest":
            GetRequest(
                key: fields.bytes("key"),
                withMetadata: fields.flag("with_metadata"),
                metadataOnly: fields.flag("metadata_only"),
                staleAllowed: fields.flag("stale_allowed"),
                view: fields.number("view")
            )
        case "GetResponse":
            GetResponse(
                value: fields.bytes("value"),
                wasFound: fields.flag("was_found"),
                ttlMillisecondsRemaining: fields.number("ttl_ms_remaining"),
                version: fields.version
            )
        case "GetPolicyRequest": GetPolicyRequest()
        case "ChangePolicyRequest": ChangePolicyRequest(pauseMilliseconds: fields.number("pause_ms") as UInt64)
        case "Policy": PolicyReport(isPlanned: fields.flag("planned"), replicas: fields.number("replicas"))
        case "GetPlanRequest": GetPlanRequest(node: fields.text("node"))
        case "RebuildRegistryRequest": RebuildRegistryRequest(isConfirmed: fields.flag("confirmed"))
        case "RebuildRegistryResponse": RebuildRegistryResponse(registry: fields.text("registry"))
        case "GetPlanResponse": GetPlanResponse(awaitedNodes: fields.number("awaited_nodes"))
        case "GetTopRequest": GetTopRequest(node: fields.text("node"))
        case "GetTopResponse": GetTopResponse(recordBytes: fields.number("record_bytes"))
        case "SetRequest": set(fields)
        case "DeleteRequest": delete(fields)
        case "SetResponse", "DeleteResponse":
            MutationResponse(
                isConditionFailed: fields.flag("condition_failed"),
                version: fields.version,
                wasFound: fields.flag("was_found"),
                value: fields.bytes("value")
            )
        case "GetShardContentsRequest":
            GetShardContentsRequest(
                shard: fields.number("shard"),
                pageToken: fields.bytes("page_token"),
                maxPageBytes: fields.number("max_page_bytes"),
                copy: fields.message("copy").map(copy)
            )
        case "GetShardContentsResponse":
            GetShardContentsResponse(
                values: fields.messages("values").map(shardValue),
                nextPageToken: fields.bytes("next_page_token"),
                purgeVersion: Version(rawValue: fields.number("horizon")),
                digests: fields.texts("digests").compactMap { UInt64($0) },
                calls: fields.bytes("calls"),
                wallMilliseconds: fields.number("wall_ms"),
                summaries: fields.texts("summaries").compactMap { UInt64($0) }
            )
        default: makeOther(name, fields)
        }
    }

    private static func makeOther(_ name: String, _ fields: MessageFields) -> (any Message)? {
        switch name {
        case "Hello": hello(fields)
        case "GetStatusRequest": GetStatusRequest()
        case "GetStatusResponse": status(fields)
        case "GetShardMapRequest": GetShardMapRequest()
        case "GetShardMapResponse":
            GetShardMapResponse(
                json: fields.bytes("json"),
                epoch: fields.number("epoch"),
                views: fields.messages("views").map(view)
            )
        case "GetViewRequest": GetViewRequest(shard: fields.number("shard"))
        case "View": view(fields)
        case "RecoverRequest":
            RecoverRequest(
                shard: fields.number("shard"),
                without: fields.text("without"),
                isConfirmed: fields.flag("confirmed")
            )
        case "RecoverResponse": RecoverResponse(text: fields.text("message"), applies: fields.flag("applies"))
        case "AuthenticateRequest": AuthenticateRequest(token: fields.text("token"))
        case "ReplicateRequest":
            ReplicateRequest(
                shard: fields.number("shard"),
                writeMethod: fields.number("write_method"),
                write: fields.bytes("write")
            )
        case "Receipt":
            Receipt(view: fields.number("view"), version: fields.version, response: fields.bytes("response"))
        case "ChangeSettingsRequest":
            ChangeSettingsRequest(
                durability: fields.durability,
                maxKeyBytes: fields.number("max_key_bytes"),
                maxValueBytes: fields.number("max_value_bytes")
            )
        case "Settings":
            SettingsReport(
                durability: fields.durability,
                maxKeyBytes: fields.number("max_key_bytes"),
                maxValueBytes: fields.number("max_value_bytes"),
                revision: fields.number("revision")
            )
        case "RaiseVersionsRequest":
            RaiseVersionsRequest(shard: fields.number("shard"), above: Version(rawValue: fields.number("above")))
        case "RaiseVersionsResponse": RaiseVersionsResponse()
        case "AuthenticateResponse": AuthenticateResponse()
        default: nil
        }
    }

    private static func set(_ fields: MessageFields) -> SetRequest {
        SetRequest(
            key: fields.bytes("key"),
            value: fields.bytes("value"),
            ttlMilliseconds: fields.number("ttl_ms"),
            view: fields.number("view"),
            call: fields.call,
            condition: fields.condition,
            withVersion: fields.flag("with_version"),
            withOldValue: fields.flag("with_old_value"),
            keepTTL: fields.flag("keep_ttl"),
            requestID: fields.text("request_id")
        )
    }

    private static func delete(_ fields: MessageFields) -> DeleteRequest {
        DeleteRequest(
            key: fields.bytes("key"),
            view: fields.number("view"),
            call: fields.call,
            condition: fields.condition,
            withOldValue: fields.flag("with_old_value")
        )
    }

    private static func copy(_ fields: MessageFields) -> ShardCopy {
        ShardCopy(
            part: ["PART_DIGESTS": .digests, "PART_CALLS": .calls][fields.text("part")] ?? .records,
            view: fields.number("view"),
            since: Version(rawValue: fields.number("since")),
            buckets: fields.bytes("buckets"),
            hashSeed: fields.number("hash_seed"),
            summarize: fields.flag("summarize"),
            known: fields.texts("known").compactMap { UInt64($0) }
        )
    }

    static func view(_ fields: MessageFields) -> View {
        View(
            shard: fields.number("shard"),
            number: fields.number("epoch"),
            members: members(fields, "members"),
            joining: members(fields, "joining")
        )
    }

    private static func members(_ fields: MessageFields, _ name: String) -> [View.Member] {
        fields.messages(name).map { member in
            View.Member(
                node: member.text("node"),
                address: member.text("address"),
                port: member.number("port"),
                incarnation: member.number("incarnation")
            )
        }
    }

    /// Messages that servers send each other: the vectors set all of their fields, so what a type does not know of is
    /// missing when it encodes what it decoded.
    static let peerTypes: [String: any Message.Type] = [
        "IntroduceRequest": IntroduceRequest.self, "IntroduceResponse": IntroduceResponse.self,
        "HeartbeatRequest": HeartbeatRequest.self, "HeartbeatResponse": HeartbeatResponse.self,
        "StoreRequest": AppendEntriesRequest.self, "StoreResponse": AppendEntriesResponse.self,
        "GatherRequest": GatherRequest.self, "GatherResponse": GatherResponse.self,
        "GetPositionsRequest": GetPositionsRequest.self, "GetPositionsResponse": GetPositionsResponse.self,
        "GetCommitsRequest": GetCommitsRequest.self, "GetCommitsResponse": GetCommitsResponse.self,
        "ReportFlushesRequest": ReportFlushesRequest.self, "ReportFlushesResponse": ReportFlushesResponse.self,
        "GetRegistryCopyRequest": GetRegistryCopyRequest.self, "GetRegistryCopyResponse": GetRegistryCopyResponse.self,
        "ReportSubscribersRequest": ReportSubscribersRequest.self,
        "ReportSubscribersResponse": ReportSubscribersResponse.self,
    ]

    /// Further messages of which the vectors set all fields.
    static let callTypes: [String: any Message.Type] = [
        "IncrementRequest": IncrementRequest.self, "TouchRequest": TouchRequest.self,
        "TransactRequest": TransactRequest.self, "LockRequest": LockRequest.self,
        "RunRequest": RunRequest.self, "WriteResponse": MutationResponse.self,
        "ScanRequest": ScanRequest.self, "ScanResponse": ScanResponse.self,
        "WatchRequest": WatchRequest.self, "WatchResponse": WatchResponse.self,
    ]

    private static func hello(_ fields: MessageFields) -> Hello {
        var hello = Hello(
            serverTimeMilliseconds: fields.number("server_time_ms"),
            limits: Limits(
                maxKeyBytes: fields.number("max_key_bytes"),
                maxValueBytes: fields.number("max_value_bytes")
            ),
            node: fields.text("node"),
            serverVersion: fields.text("server_version"),
            mapEpoch: fields.number("map_epoch")
        )
        hello.protocolVersion = fields.number("protocol_version")
        hello.maxPayloadBytes = fields.number("max_payload_bytes")
        hello.cluster = fields.text("cluster")
        hello.process = fields.number("process")
        hello.challenge = fields.bytes("challenge")
        return hello
    }

    private static func shardValue(_ fields: MessageFields) -> ShardValue {
        ShardValue(
            key: fields.bytes("key"),
            value: fields.bytes("value"),
            ttlMillisecondsRemaining: fields.number("ttl_ms_remaining"),
            version: fields.version,
            kind: fields.flag("deleted") ? .deleted : .live
        )
    }

    private static func status(_ fields: MessageFields) -> GetStatusResponse {
        GetStatusResponse(
            node: fields.text("node"),
            serverVersion: fields.text("server_version"),
            mapEpoch: fields.number("map_epoch"),
            shardCount: fields.number("num_shards"),
            uptimeMilliseconds: fields.number("uptime_ms"),
            memoryBytes: fields.number("memory_bytes"),
            memoryLimitBytes: fields.number("memory_limit_bytes"),
            shards: fields.messages("shards").map { shard in
                var status = ShardStatus(
                    shard: shard.number("shard"),
                    state: shard.state,
                    keys: shard.number("keys"),
                    bytes: shard.number("bytes"),
                    tombstones: shard.number("tombstones")
                )
                status.copiedKeys = shard.number("copied_keys")
                status.copiedBytes = shard.number("copied_bytes")
                status.source = shard.text("source")
                status.awaited = shard.texts("awaited")
                status.view = shard.number("epoch")
                status.members = members(shard, "members")
                status.joining = members(shard, "joining")
                status.copyElapsedMilliseconds = shard.number("copy_elapsed_ms")
                status.digest = shard.number("digest")
                return status
            },
            mapError: fields.text("map_error"),
            isDraining: fields.flag("draining"),
            cluster: fields.text("cluster"),
            registry: fields.text("registry"),
            problems: fields.messages("problems").map {
                ProblemReport(
                    kind: $0.text("kind"),
                    severity: $0.text("severity"),
                    nodes: $0.texts("nodes"),
                    summary: $0.text("summary")
                )
            }
        )
    }
}

extension MessageFields {
    fileprivate var version: Version {
        Version(rawValue: number("version"))
    }

    fileprivate var call: CallID {
        guard let call = message("call") else { return .none }
        return CallID(
            client: call.number("client"),
            number: call.number("number"),
            firstOpen: call.number("first_open"),
            began: call.number("began_ms"),
            lane: call.number("lane")
        )
    }

    fileprivate var condition: WriteCondition? {
        guard let condition = message("condition") else { return nil }
        if condition.flag("absent") { return .absent }
        if condition.flag("present") { return .present }
        return condition.version.isNone ? .value(condition.bytes("value")) : .version(condition.version)
    }

    fileprivate var durability: DurabilityLevel {
        ["DURABILITY_DURABLE": .durable, "DURABILITY_LOGGED": .logged, "DURABILITY_MEMORY": .memory][text("durability")]
            ?? .sameLevel
    }

    fileprivate var state: ShardState {
        switch text("state") {
        case "SHARD_STATE_JOINING": .joining
        case "SHARD_STATE_SERVING": .serving
        case "SHARD_STATE_LEAVING": .leaving
        case "SHARD_STATE_WAITING": .waiting
        default: .absent
        }
    }
}
