import CProtobufC
import KVCore
import KVServerProtocol
import KVWire
import Testing

@testable import KVNode
@testable import KVReplica

/// Takes the fields of all writes from protobuf-c's descriptors, so a new field or write is tested too.
struct RequestDigestTests {
    /// Two payloads that differ in one field.
    private struct Change {
        var path: [String]
        var before: [UInt8] = []
        var after: [UInt8]
    }

    /// Clients and forwarding nodes change these fields between attempts, or they are the id itself. A node of 0.2.0
    /// drops `transaction_sizes`, and one of 0.4.0 `watch_version`.
    private static let perAttempt: Set = [
        "view", "call", "request_id", "wait_ms", "ticket", "transaction_sizes", "client_host", "age_ms",
        "watch_version", "attempt", "any_layout",
    ]

    private static func changes(of message: UnsafePointer<ProtobufCMessageDescriptor>) -> [Change] {
        UnsafeBufferPointer(start: message.pointee.fields, count: Int(message.pointee.n_fields)).flatMap { field in
            let name = String(cString: field.name)
            func tag(_ wireType: UInt32) -> [UInt8] {
                let number = field.id << 3 | wireType
                return number < 0x80 ? [UInt8(number)] : [UInt8(number & 0x7F) | 0x80, UInt8(number >> 7)]
            }
            func delimited(_ bytes: [UInt8]) -> [UInt8] { tag(2) + [UInt8(bytes.count)] + bytes }
            switch field.type {
            case PROTOBUF_C_TYPE_MESSAGE:
                let inner = changes(of: field.descriptor.assumingMemoryBound(to: ProtobufCMessageDescriptor.self))
                return [Change(path: [name], after: delimited([]))]
                    + inner.map {
                        Change(path: [name] + $0.path, before: delimited($0.before), after: delimited($0.after))
                    }
            case PROTOBUF_C_TYPE_BYTES, PROTOBUF_C_TYPE_STRING:
                return [Change(path: [name], before: delimited([0x61]), after: delimited([0x62]))]
            case PROTOBUF_C_TYPE_FIXED64:
                let zeros = [UInt8](repeating: 0, count: 7)
                return [Change(path: [name], before: tag(1) + [0] + zeros, after: tag(1) + [1] + zeros)]
            default: return [Change(path: [name], before: tag(0) + [0], after: tag(0) + [1])]
            }
        }
    }

    private func digest(_ method: Method, _ payload: [UInt8]) throws -> RequestDigest {
        let decoder = RequestDecoder()
        defer { withExtendedLifetime(decoder) {} }
        var digest = RequestDigest.unknown
        try payload.withUnsafeBytes { payload in
            if method == .run {
                try #require(RunRequest.Borrowed(payload, decoder)).add(to: &digest, tag: Int(method.rawValue))
            } else {
                digest = RequestDigest(try #require(Mutation.decode(method, payload, decoder)), call: .none)
            }
        }
        return digest
    }

    private static let writes: [any (MutationRequest & GeneratedMessage).Type] = [
        SetRequest.self, DeleteRequest.self, IncrementRequest.self, TouchRequest.self, TransactRequest.self,
        LockRequest.self, RunRequest.self,
    ]

    @Test(arguments: Method.all.map(\.method).filter(\.isWrite))
    func eachFieldCountsUnlessAttemptsMayDifferInIt(method: Method) throws {
        let type = try #require(Self.writes.first { $0.method == method })
        let changes = Self.changes(of: type.descriptor)
        #expect(changes.count > 5)
        for change in changes {
            let isSame = try digest(method, change.before).matches(digest(method, change.after))
            #expect(isSame == !Self.perAttempt.isDisjoint(with: change.path), "\(method.name): \(change.path)")
        }
    }

    /// During an upgrade a retry may reach another release than the first attempt did.
    @Test func digestsNeverChange() throws {
        let set = SetRequest(key: [1], value: [2, 3], ttlMilliseconds: 4, condition: .absent, withVersion: true)
        let increment = IncrementRequest(key: [1], amount: -2, limit: 0)
        let requests: [any MutationRequest] = [
            set, increment, DeleteRequest(key: [1], withOldValue: true), TouchRequest(key: [1], ttlMilliseconds: 2),
            LockRequest(key: [1], owner: [2], ttlMilliseconds: 3),
            TransactRequest(then: [.init(request: .set(set))], otherwise: [.init(request: .increment(increment))]),
        ]
        let digests = try requests.map { unsafeBitCast(try digest(type(of: $0).method, $0.encoded()), to: UInt64.self) }
        let expected: [UInt64] = [
            0xE73E_0E7D_D049_0E11, 0xF0F8_6BE3_74AD_6F85, 0x480C_CAF5_7A0E_AAB3, 0xC820_4410_CACD_CE8D,
            0x8084_6DBB_5ABC_DEC5, 0xE535_6B3C_25CC_28FF,
        ]
        #expect(digests == expected)
    }

    @Test func equalBytesOfTwoMethodsDiffer() throws {
        let methods = Method.all.map(\.method).filter(\.isWrite)
        for first in methods {
            for second in methods { #expect(try digest(first, []).matches(digest(second, [])) == (first == second)) }
        }
    }
}
