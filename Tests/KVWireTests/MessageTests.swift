import KVCore
import Testing

@testable import KVWire

/// Every message survives the way over the wire, whatever its fields hold.
struct MessageTests {
    private static let everyByte = Array(UInt8.min...UInt8.max)
    /// Empty, a lone zero, zeros around text, every byte value, and one past a varint's first byte of length.
    private static let byteStrings: [[UInt8]] = [[], [0], [0, 65, 0], everyByte, .init(repeating: 0xFF, count: 300)]
    private static let versions = [
        Version.none, Version(time: 1, writer: 0), Version(time: 0, writer: 1), Version(time: .max, writer: .max),
    ]

    private func roundTrip<M: Message & Equatable>(_ message: M) throws {
        let bytes = message.encoded()
        #expect(bytes.count <= message.maxEncodedBytes)
        #expect(try M(decoding: bytes) == message)
        // A field that this version does not know changes nothing: 2000, as a varint, as 8 bytes, as text.
        for unknown: [UInt8] in [[0x80, 0x7D, 5], [0x81, 0x7D, 1, 2, 3, 4, 5, 6, 7, 8], [0x82, 0x7D, 2, 0, 9]] {
            #expect(try M(decoding: unknown + bytes + unknown) == message)
        }
    }

    @Test(arguments: byteStrings) func get(key: [UInt8]) throws {
        for flags in 0..<8 {
            let message = GetRequest(
                key: key,
                withMetadata: flags & 1 != 0,
                metadataOnly: flags & 2 != 0,
                staleAllowed: flags & 4 != 0
            )
            let copy = try GetRequest(decoding: message.encoded())
            #expect(copy.key == key)
            #expect(copy.withMetadata == message.withMetadata)
            #expect(copy.metadataOnly == message.metadataOnly)
            #expect(copy.staleAllowed == message.staleAllowed)
        }
        for version in Self.versions {
            for kind in [RecordKind.live, .deleted, .expired] {
                try roundTrip(
                    GetResponse(
                        value: key,
                        wasFound: kind == .live,
                        ttlMillisecondsRemaining: .max,
                        version: version,
                        expiresAt: .max,
                        kind: kind
                    )
                )
            }
        }
        try roundTrip(GetResponse(value: key, wasFound: true))
    }

    @Test(arguments: byteStrings) func set(key: [UInt8]) throws {
        for value in Self.byteStrings {
            for version in Self.versions {
                for ttl in [Int64.min, -1, 0, 1, .max] {
                    var message = SetRequest(
                        key: key,
                        value: value,
                        ttlMilliseconds: ttl,
                        view: 5,
                        version: version,
                        expiresAt: .max,
                        condition: WriteCondition(isAbsent: ttl < 0, version: version),
                        withVersion: ttl > 0
                    )
                    message.durability = ttl == 0 ? .durable : .memory
                    message.inDoubtMilliseconds = ttl == 0 ? .max : 0
                    let bytes = message.encoded()
                    #expect(bytes.count <= message.maxEncodedBytes)
                    let copy = try SetRequest(decoding: bytes)
                    #expect(copy.key == key)
                    #expect(copy.value == value)
                    #expect(copy.ttlMilliseconds == ttl)
                    #expect(copy.view == 5)
                    #expect(copy.version == version)
                    #expect(copy.expiresAt == .max)
                    #expect(copy.condition == message.condition)
                    #expect(copy.withVersion == message.withVersion)
                    #expect(copy.durability == message.durability)
                    #expect(copy.inDoubtMilliseconds == message.inDoubtMilliseconds)
                }
            }
        }
    }

    @Test(arguments: byteStrings) func delete(key: [UInt8]) throws {
        for version in Self.versions {
            var message = DeleteRequest(key: key, view: .max, version: version, condition: .init(version: version))
            message.durability = version.isNone ? .logged : .ofServer
            let copy = try DeleteRequest(decoding: message.encoded())
            #expect(copy.key == key)
            #expect(copy.view == .max)
            #expect(copy.version == version)
            #expect(copy.condition == message.condition)
            #expect(copy.durability == message.durability)
            try roundTrip(MutationResponse(current: version, isConditionFailed: true, version: version))
        }
        #expect(MutationResponse().encoded().isEmpty)
    }

    @Test func shardContents() throws {
        for token in Self.byteStrings {
            let request = GetShardContentsRequest(
                shard: 8,
                pageToken: token,
                maxPageBytes: 1 << 20,
                withTombstones: true
            )
            let copy = try GetShardContentsRequest(decoding: request.encoded())
            #expect(copy.shard == 8)
            #expect(copy.pageToken == token)
            #expect(copy.maxPageBytes == 1 << 20)
            #expect(copy.withTombstones)
            let values = Self.byteStrings.map { bytes in
                ShardValue(
                    key: bytes,
                    value: bytes.reversed(),
                    ttlMillisecondsRemaining: .max,
                    version: Version(time: .max, writer: 1),
                    expiresAt: .max,
                    kind: bytes.isEmpty ? .expired : .live
                )
            }
            try roundTrip(GetShardContentsResponse(values: values, nextPageToken: token))
        }
        try roundTrip(GetShardContentsResponse(values: []))
    }

    @Test func status() throws {
        #expect(GetStatusRequest().encoded().isEmpty)
        var leaving = ShardStatus(shard: 2, state: .leaving, keys: .max, bytes: 1, tombstones: 2)
        leaving.awaited = ["n2", "", "n3"]
        leaving.view = .max
        leaving.members = members
        leaving.joining = members.reversed()
        var joining = ShardStatus(shard: 3, state: .joining, keys: 0, bytes: 0, tombstones: 0)
        joining.copiedKeys = 5
        joining.copiedBytes = .max
        joining.source = "n4"
        try roundTrip(
            GetStatusResponse(
                node: "n1",
                serverVersion: "1.0.0",
                mapEpoch: .max,
                shardCount: 10,
                uptimeMilliseconds: 1,
                memoryBytes: 2,
                memoryLimitBytes: 3,
                shards: [leaving, joining, ShardStatus(shard: 4, state: .serving, keys: 1, bytes: 1, tombstones: 1)],
                mapError: "shard 0: not in 1…10",
                isDraining: true,
                cluster: "0123",
                registry: "etcd",
                problems: ["", "one"],
                notices: ["another"]
            )
        )
    }

    private let members = [
        View.Member(node: "n1", address: "a", port: 1, incarnation: .max), View.Member(node: "", address: "", port: 0),
    ]
    private let record = Record(
        key: [0],
        value: [1, 0],
        version: Version(time: 4, writer: .max),
        ttlMilliseconds: .max,
        expiresAt: 5,
        kind: .expired,
        isCommitted: true
    )

    @Test func membership() throws {
        try roundTrip(IntroduceRequest(cluster: "c", node: "n1", process: .max, challenge: [0], proof: [1, 0]))
        try roundTrip(IntroduceResponse(proof: [0, 1]))
        try roundTrip(
            HeartbeatRequest(
                node: "n1",
                process: 1,
                incarnation: .max,
                knownProcess: 2,
                knownChange: 3,
                wallMilliseconds: .max
            )
        )
        try roundTrip(
            HeartbeatResponse(
                process: .max,
                incarnation: 1,
                isGranted: true,
                views: [.init(key: "shard/1", value: [0, 1], revision: .max), .init(key: "", value: [], revision: 0)],
                change: 2,
                wallMilliseconds: 3,
                hasRoom: true
            )
        )
    }

    @Test func records() throws {
        let entries: [StoreRequest.Entry] = [
            .init(shard: 1, view: .max, record: record), .init(shard: 300_000, view: 2, record: nil),
        ]
        try roundTrip(
            StoreRequest(
                entries: entries,
                committed: [.init(shard: 2, key: [0], version: Version(time: .max, writer: 1))],
                isDurable: true
            )
        )
        try roundTrip(StoreResponse(refused: [0, 300, 1]))
        try roundTrip(ResolveRequest(shard: 1, view: .max, key: [0, 1], maxValueBytes: 7))
        try roundTrip(ResolveResponse(record: record, omittedBytes: 8))
        try roundTrip(ResolveResponse(record: nil))
        let page = CopyPage(shard: 1, view: .max, pageToken: [0], maxPageBytes: 1 << 20, isOfDisk: true)
        try roundTrip(CopyRequest(page))
        try roundTrip(GatherRequest(page))
        try roundTrip(CopyResponse(records: [record, record], nextPageToken: [0], droppedTime: .max))
    }

    @Test func views() throws {
        let view = View(shard: 3, number: 4, members: members, joining: members.reversed())
        try roundTrip(view)
        try roundTrip(GetViewRequest(shard: 3))
        try roundTrip(GetShardMapResponse(json: Array("{}".utf8), epoch: .max, views: [view]))
        try roundTrip(RecoverRequest(shard: 3, without: "n2", isConfirmed: true))
        try roundTrip(AuthenticateRequest(token: "shardkv_"))
        try roundTrip(RecoverResponse(text: "done", applies: true))
    }

    @Test func hello() throws {
        try roundTrip(
            Hello(
                serverTimeMilliseconds: 1_700_000_000_000,
                limits: Limits(maxKeyBytes: 1, maxValueBytes: 2),
                node: "n1",
                serverVersion: "1.0.0",
                mapEpoch: .max,
                cluster: "0123",
                process: .max,
                challenge: [0, 1]
            )
        )
    }

    @Test func textEndsAtAZeroByte() throws {
        let hello = Hello(serverTimeMilliseconds: 0, limits: Limits(), node: "a\0b", serverVersion: "", mapEpoch: 0)
        #expect(try Hello(decoding: hello.encoded()).node == "a")
    }

    @Test func malformedPayloadsAreInvalidArgument() {
        // A length that reaches past the end; a group, which proto3 has not; a varint without end.
        for bytes: [UInt8] in [[0x0A, 5, 1], [0x0B], [0x08] + .init(repeating: 0xFF, count: 11)] {
            #expect(throws: RPCError.self) { try SetRequest(decoding: bytes) }
            #expect(throws: RPCError.self) { try StoreRequest(decoding: bytes) }
        }
    }
}
