import KVCore
import KVMetadata
import KVServerProtocol
import Testing

@testable import KVWire

/// Every message survives the way over the wire, whatever its fields hold.
struct MessageTests {
    private static let everyByte = Array(UInt8.min...UInt8.max)
    /// Empty, a lone zero, zeros around text, every byte value, and one past a varint's first byte of length.
    private static let byteStrings: [[UInt8]] = [[], [0], [0, 65, 0], everyByte, .init(repeating: 0xFF, count: 300)]
    private static let versions = [Version.none, Version(rawValue: 1), Version(rawValue: .max)]
    private static let calls = [
        CallID.none, CallID(client: 1, number: 2, firstOpen: 3, began: 4),
        CallID(client: .max, number: .max, firstOpen: .max, began: .max),
    ]

    private func roundTrip<M: Message & Equatable>(_ message: M) throws {
        let bytes = message.encoded()
        #expect(bytes.count <= message.maxEncodedBytes)
        #expect(try M(decoding: bytes) == message)
        let output = OutputBuffer(capacity: 1)
        message.append(to: output)
        #expect(Array(output.bytes) == bytes)
        // A field that this version does not know changes nothing: 2000, as a varint, as 8 bytes, as text.
        for unknown: [UInt8] in [[0x80, 0x7D, 5], [0x81, 0x7D, 1, 2, 3, 4, 5, 6, 7, 8], [0x82, 0x7D, 2, 0, 9]] {
            #expect(try M(decoding: unknown + bytes + unknown) == message)
        }
    }

    @Test(arguments: byteStrings) func get(key: [UInt8]) throws {
        for flags in 0..<8 {
            try roundTrip(
                GetRequest(
                    key: key,
                    withMetadata: flags & 1 != 0,
                    metadataOnly: flags & 2 != 0,
                    staleAllowed: flags & 4 != 0,
                    view: UInt64(flags)
                )
            )
        }
        for version in Self.versions {
            try roundTrip(
                GetResponse(value: key, wasFound: !version.isNone, ttlMillisecondsRemaining: -1, version: version)
            )
        }
    }

    @Test(arguments: byteStrings) func set(key: [UInt8]) throws {
        for value in Self.byteStrings {
            for (version, call) in zip(Self.versions, Self.calls) {
                for ttl in [Int64.min, 0, .max] {
                    let set = SetRequest(
                        key: key,
                        value: value,
                        ttlMilliseconds: ttl,
                        view: 5,
                        call: call,
                        condition: ttl < 0 ? .absent : ttl == 0 ? nil : .version(version),
                        withVersion: ttl != 0
                    )
                    try roundTrip(set)
                    try roundTrip(ReplicateRequest(set, shard: 3))
                }
            }
        }
        for version in Self.versions { try roundTrip(Receipt(view: .max, version: version, response: key)) }
    }

    @Test(arguments: byteStrings) func delete(key: [UInt8]) throws {
        for (version, call) in zip(Self.versions, Self.calls) {
            try roundTrip(DeleteRequest(key: key, view: .max, call: call, condition: .version(version)))
            for isFailed in [false, true] {
                try roundTrip(MutationResponse(isConditionFailed: isFailed, version: version))
            }
        }
    }

    @Test(arguments: byteStrings) func transactions(bytes: [UInt8]) throws {
        let conditions: [WriteCondition?] = [nil, WriteCondition(), .absent, .present, .version(.none), .value(bytes)]
        let requests: [TransactRequest.Operation.Request?] = [
            nil, .get(GetRequest(key: bytes)), .set(SetRequest(key: bytes, value: bytes, keepTTL: true)),
            .delete(DeleteRequest(key: bytes, withOldValue: true)), .touch(TouchRequest(ttlMilliseconds: -1)),
            .increment(IncrementRequest(amount: .min, limit: 0)), .increment(IncrementRequest(limit: nil)),
        ]
        let operations = requests.map { TransactRequest.Operation(request: $0) }
        try roundTrip(
            TransactRequest(
                checks: conditions.map { TransactRequest.Check(key: bytes, condition: $0) },
                then: operations,
                otherwise: Array(repeating: operations[2], count: 128),
                call: Self.calls[2]
            )
        )
        let result = MutationResponse(wasFound: true, value: bytes, counter: .min, ttlMillisecondsRemaining: -1)
        try roundTrip(MutationResponse(results: [MutationResponse(), result], ticket: .max))
        #expect(MutationResponse().encoded().isEmpty)
    }

    @Test func responseFramesHoldTheMessages() throws {
        let (frames, output, version) = (ResponseFrames(), OutputBuffer(capacity: 1), Version(rawValue: 9))
        Self.everyByte.withUnsafeBytes {
            frames.get(1, value: $0, wasFound: true, ttlMillisecondsRemaining: 8, version: version, to: output)
        }
        frames.get(2, value: nil, wasFound: false, to: output)
        MutationResponse(isConditionFailed: true, version: version).encoded().withUnsafeBytes {
            frames.response(3, encoded: $0, to: output)
        }
        frames.response(4, AppendEntriesResponse(positions: [1]), to: output)
        let messages: [any Message] = [
            GetResponse(value: Self.everyByte, wasFound: true, ttlMillisecondsRemaining: 8, version: version),
            GetResponse(wasFound: false), MutationResponse(isConditionFailed: true, version: version),
            AppendEntriesResponse(positions: [1]),
        ]
        let written = try Frame.all(in: Array(output.bytes))
        #expect(written.map(\.payload) == messages.map { $0.encoded() })
        #expect(written.map(\.header.requestID) == [1, 2, 3, 4] && written.map(\.header.auxiliary) == [0, 1, 2, 3])
    }

    @Test(arguments: byteStrings) func shardContents(token: [UInt8]) throws {
        let copies = ShardCopy.Part.allCases.map {
            ShardCopy(part: $0, view: .max, since: Version(rawValue: 3), buckets: token)
        }
        for copy in copies + [nil] {
            try roundTrip(GetShardContentsRequest(shard: 8, pageToken: token, maxPageBytes: 1 << 20, copy: copy))
        }
        let values = Self.byteStrings.map { bytes in
            ShardValue(
                key: bytes,
                value: bytes.reversed(),
                ttlMillisecondsRemaining: -1,
                version: Version(rawValue: .max),
                kind: bytes.isEmpty ? .deleted : .live
            )
        }
        try roundTrip(
            GetShardContentsResponse(
                values: values,
                nextPageToken: token,
                purgeVersion: Version(rawValue: 4),
                digests: [0, .max, 1],
                calls: token.reversed(),
                wallMilliseconds: 5
            )
        )
        try roundTrip(GetShardContentsResponse())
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
                problems: [ProblemReport(kind: "one", nodes: ["", "n1"], shards: [1, 300], summary: "two")],
                peers: [PeerStatus(node: "n2", isHeard: true, isLost: true)],
                load: [LoadSample(ageMilliseconds: 1, requests: .max, p99Microseconds: 2)]
            )
        )
    }

    private let members = [
        View.Member(node: "n1", address: "a", port: 1, incarnation: .max), View.Member(node: "", address: "", port: 0),
    ]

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
                wallMilliseconds: .max,
                isFrequent: true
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

    @Test(arguments: byteStrings) func streams(bytes: [UInt8]) throws {
        let views = [HeartbeatResponse.ViewEntry(key: "shard/1", value: bytes, revision: .max)]
        try roundTrip(AppendEntriesRequest(batches: bytes, now: 1))
        try roundTrip(AppendEntriesRequest(batches: bytes, now: .max, views: views))
        try roundTrip(AppendEntriesResponse(positions: bytes))
        try roundTrip(GatherRequest(shard: 300_000, view: .max, after: Version(rawValue: 2), views: views))
        try roundTrip(GatherResponse(entries: bytes, now: .max))
        try roundTrip(RaiseVersionsRequest(shard: 1, above: Version(rawValue: .max)))
        try roundTrip(RaiseVersionsResponse())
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
            #expect(throws: RPCError.self) { try AppendEntriesRequest(decoding: bytes) }
        }
    }
}
