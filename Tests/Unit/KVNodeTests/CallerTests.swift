import KVCore
import KVHistory
import KVMembership
import KVMetadata
import KVShardMap
import KVServerProtocol
import KVWire
import Synchronization
import Testing

@testable import KVNode
@testable import KVReplica

/// Three nodes with tokens. n1 is the primary, so a request at n2 reaches it in an envelope.
@Suite struct CallerTests {
    private static let list = [
        "shop": "shop write", "rotated": "shop write", "blog": "blog write", "viewer": "viewer read",
    ].map { "\($1) \(TokenDigest(of: Array($0.utf8)))" }.joined(separator: "\n")
    private static let limited = "cart write \(TokenDigest(of: Array("cart".utf8))) prefix={db0}:cart:"

    private let rules: AccessRules
    private let replicas: Replicas
    private var n1: Server { replicas.n1 }

    init() throws {
        rules = AccessRules(try AccessList(Self.list + "\n" + Self.limited))
        replicas = Replicas(rules: rules)
    }

    /// Lends a node's connection to a client with this token, for one request.
    private func send<Request: RequestMessage>(
        _ request: Request,
        as token: String,
        at node: Int = 0,
        settles: Bool = true
    ) -> Pending<Request.Response> {
        let server = replicas.all[node]
        server.handler.access.update(1) { ($0.isMember, $0.token) = (false, TokenDigest(of: Array(token.utf8))) }
        let pending = server.submit(request)
        server.handler.access.update(1) { ($0.isMember, $0.token) = (true, nil) }
        if settles { replicas.settle() }
        return pending
    }

    /// Decodes the request in an envelope.
    private func opened<Request: Message>(_ payload: [UInt8], as _: Request.Type) throws -> Request {
        try payload.withUnsafeBytes { try Request(decoding: #require(Envelope($0)).request) }
    }

    private func increment(_ call: CallID = .none) -> IncrementRequest {
        IncrementRequest(key: [1], amount: 1, call: call)
    }

    @Test(arguments: [0, 1], [false, true]) func anIDBelongsToTheNameOfItsToken(node: Int, isText: Bool) {
        var request = increment(isText ? .none : replicas.call())
        if isText { request.requestID = "0000000f4240" + String(repeating: "7", count: 20) }
        #expect(send(request, as: "shop", at: node).response?.counter == 1)
        #expect(send(request, as: "blog", at: node).response?.counter == 2)
        #expect(send(request, as: "rotated", at: 1 - node).response?.counter == 1)
        replicas.publish([replicas.n3, replicas.n2, n1])
        #expect(send(request, as: "blog", at: node).response?.counter == 2)
    }

    @Test func aNodeRefusesWhatAnotherHasForwardedForARevokedToken() {
        let write = send(increment(), as: "shop", at: 1, settles: false)
        _ = rules.revoke([TokenDigest(of: Array("shop".utf8))])
        #expect(n1.handler.access.followRules())
        replicas.settle()
        #expect(write.error?.code == .unauthenticated && n1.record([1]) == nil)
        #expect(send(increment(), as: "rotated", at: 1).response?.counter == 1)
    }

    @Test func aCallerClosesOnlyItsOwnCallsAndLanes() {
        var call = replicas.call()
        call.lane = 5
        let later = CallID(client: call.client, number: 99, firstOpen: 99, began: call.began + 1, lane: 5)
        #expect(send(increment(later), as: "blog").response?.counter == 1)
        #expect(send(increment(call), as: "shop").response?.counter == 2)
        let isOver = ["blog", "shop"].map { name in
            let id = n1.node.context.callers.caller(encodedGrant: CallerGrant(name: name).encoded())!.id
            return n1.node.table.settings.lanes.isOver(lane: 5 ^ id.rawValue, began: call.began)
        }
        #expect(isOver == [true, false])
    }

    @Test func aNodesOwnIDsAreSafeFromACallerThatKnowsThem() throws {
        let write = send(increment(), as: "shop", at: 1, settles: false)
        let sent = try #require(replicas.n2.world.takeSent().first { $0.method == .increment })
        let call = try opened(sent.payload, as: IncrementRequest.self).call
        #expect(send(increment(call), as: "shop").response?.counter == 1)
        sent.complete(.failure(.connectionLost))
        replicas.settle()
        #expect(write.response?.counter == 2)
    }

    @Test func aPrimaryThatLeavesRetriesAWriteOnce() throws {
        let write = send(increment(), as: "shop", settles: false)
        replicas.deliver(from: n1, to: [replicas.n2])
        replicas.publish([replicas.n2, replicas.n3])
        n1.node.replicas.drop(1)
        n1.node.replicas.publish(1, ReplicaState(redirect: try #require(replicas.n2.node.directory.view(of: 1))))
        replicas.settle()
        #expect(write.response?.counter == 1)
    }

    /// A node without an ACL forwards requests without an envelope.
    @Test func aRetryRunsOnceWhileAClusterIntroducesTokens() {
        let (first, second) = (increment(replicas.call()), increment(replicas.call()))
        _ = n1.submit(first)
        #expect(send(first, as: "shop").response?.counter == 1)
        #expect(send(second, as: "shop").response?.counter == 2)
        #expect(n1.submit(second).response?.counter == 2)
        #expect(send(second, as: "blog").response?.counter == 3)
    }

    @Test func aCopyOfADeduplicationTableKeepsItsOwners() {
        var call = replicas.call()
        var source = DeduplicationTable(seed: 1)
        var copy = DeduplicationTable(seed: 2)
        call.owner = CallerID(nameHash: 7)
        source.note(call, version: Version(rawValue: 1), nil)
        _ = source.page(at: nil, maxBytes: .max).bytes.withUnsafeBytes { copy.merge($0) }
        let isNewForOwner = copy.find(call).isNew
        call.owner = CallerID(nameHash: 8)
        let isNewForOther = copy.find(call).isNew
        #expect(!isNewForOwner && isNewForOther)
    }

    @Test func onlyNodesMaySendAnEnvelope() throws {
        let grant = CallerGrant(name: "shop", readPrefixes: [[]], writePrefixes: [[]]).encoded()
        let caller = try #require(n1.node.context.callers.caller(encodedGrant: grant))
        let bytes = EncodedRequest(RunRequest([["SET", "k", "v"]]), for: caller).payload
        let forged = RawRequest<RunRequest>(bytes)
        for node in 0...1 { #expect(send(forged, as: "viewer", at: node).error?.code == .invalidArgument) }
        #expect(n1.record(Array("{db0}:k".utf8)) == nil)
        for count in 1..<6 + grant.count {
            #expect(n1.answer(to: n1.submit(.run, Array(bytes[..<count])))?.header.code != 0)
        }
        _ = n1.submit(forged)
        #expect(n1.record(Array("{db0}:k".utf8)) != nil)
    }

    @Test(arguments: ["", "10.0.0.9"]) func aCallerCannotNameTheHostOfAForwardedRun(host: String) throws {
        replicas.n2.handler.access.update(1) { $0.host = host }
        var run = RunRequest([["SET", "k", "v"]])
        run.clientHost = "forged"
        _ = send(run, as: "shop", at: 1, settles: false)
        let sent = try #require(replicas.n2.world.takeSent().first { $0.method == .run })
        #expect(try opened(sent.payload, as: RunRequest.self).clientHost == (host.isEmpty ? "unknown" : host))
    }

    @Test func aPrimaryThatLeavesReplacesTheHostOfARunThatItRetries() throws {
        var run = RunRequest([["SET", "k", "v"]])
        run.clientHost = "forged"
        _ = send(run, as: "shop", settles: false)
        replicas.publish([replicas.n2, replicas.n3])
        n1.node.replicas.drop(1)
        n1.node.replicas.publish(1, ReplicaState(redirect: try #require(replicas.n2.node.directory.view(of: 1))))
        n1.run()
        let sent = try #require(n1.world.takeSent().first { $0.method == .run })
        #expect(try opened(sent.payload, as: RunRequest.self).clientHost == "unknown")
    }

    @Test func aForwardedRequestIsChargedForItsCopyOfTheGrant() {
        let charges = ["shop", "cart"].map { token in
            let before = replicas.n2.node.budget.forwarded.load(ordering: .relaxed)
            _ = send(RunRequest([["SET", "cart:1", "v"]]), as: token, at: 1, settles: false)
            return replicas.n2.node.budget.forwarded.load(ordering: .relaxed) - before
        }
        #expect(charges[1] >= charges[0] + "{db0}:cart:".utf8.count)
    }

    @Test(arguments: [0, 1]) func aCallerCannotSetTheAgeOfALock(node: Int) {
        let lock = LockRequest(key: [1], owner: [2], ttlMilliseconds: 1000, ageMilliseconds: 500)
        #expect(send(lock, as: "shop", at: node).error?.code == .invalidArgument)
    }

    /// Protocol Buffers would merge such a `call` with the one that the node appends, and the primary would take its
    /// lane for one of the cluster's own. A last field that is cut off would take in the appended fields.
    @Test func aCallerCannotAddToTheFieldsThatAForwardingNodeAppends() {
        let lane: [UInt8] = [5 << 3 | 2, 9, 5 << 3 | 1, 7, 0, 0, 0, 0, 0, 0, 0]
        let cutOffValue: [UInt8] = [2 << 3 | 2, 9]
        for suffix in [lane, cutOffValue] {
            let request = RawRequest<SetRequest>(SetRequest(key: [1], value: [1]).encoded() + suffix)
            #expect(send(request, as: "shop", at: 1, settles: false).error?.code == .invalidArgument)
            #expect(!replicas.n2.world.takeSent().contains { $0.method == .set })
        }
    }

    @Test func thePrimaryEnforcesThePrefixesOfAForwardedRun() {
        _ = send(RunRequest([["SET", "cart:1", "v"], ["SET", "blog", "v"]]), as: "cart", at: 1)
        #expect(["{db0}:cart:1", "{db0}:blog"].map { n1.record(Array($0.utf8)) != nil } == [true, false])
        #expect(n1.node.audit.take(endsPeriod: false).map(\.name) == ["cart"])
    }

    @Test(arguments: [0, 1]) func aReaderLeavesNoResult(node: Int) {
        var run = RunRequest([["GET", "k"], ["SET", "k", "v"]])
        (run.call, run.readOnly) = (replicas.call(), false)
        replicas.n2.setLease(false)
        let last = n1.last
        #expect(send(run, as: "viewer", at: node).response?.value.starts(with: "$-1\r\n-NOPERM".utf8) == true)
        let tableBytes = n1.node.replicas.withReplica(1) { $0.calls.bytes }
        #expect(n1.last == last && tableBytes == 0)
    }

    @Test(arguments: [0, 1]) func aTicketKeepsOnlyItsOwnCallersPlace(node: Int) throws {
        func lock(_ owner: UInt8, as token: String, wait: Int = 5000, ticket: UInt64 = 0) -> Pending<MutationResponse> {
            let request = LockRequest(
                key: [1],
                owner: [owner],
                ttlMilliseconds: 60_000,
                waitMilliseconds: wait,
                ticket: ticket
            )
            return send(request, as: token, at: node)
        }
        _ = lock(1, as: "shop")
        let ticket = try #require(lock(2, as: "shop", wait: 0).response).ticket
        _ = (lock(3, as: "shop"), lock(4, as: "blog", ticket: ticket), lock(5, as: "blog", ticket: 1))
        _ = lock(2, as: "rotated", ticket: ticket)
        for owner: UInt8 in 2...5 {
            _ = send(DeleteRequest(key: [1]), as: "shop")
            #expect(n1.record([1])?.value == [owner])
        }
    }

    @Test func aWaiterIsNotReplacedByAnotherCallersID() {
        replicas.store([1], [1])
        let lock = LockRequest(
            key: [1],
            owner: [2],
            ttlMilliseconds: 1000,
            call: replicas.call(),
            waitMilliseconds: 5000
        )
        let (own, other) = (send(lock, as: "shop"), send(lock, as: "blog"))
        #expect(own.isWaiting && other.isWaiting)
    }

    @Test func anotherCallerNeitherReadsNorEvictsASnapshot() throws {
        for key: UInt8 in 1...3 { replicas.store([key], [1]) }
        let first = GetShardContentsRequest(shard: 1, maxPageBytes: 1, snapshot: true)
        var next = first
        next.pageToken = try #require(send(first, as: "shop").response).nextPageToken
        #expect(send(next, as: "viewer").error?.reason == .stalePage)
        for _ in 0..<ShardSnapshot.maxCount { _ = send(first, as: "viewer") }
        #expect(send(next, as: "rotated").response != nil)
    }

    @Test func anotherCallersCursorDoesNotTakeOverAWatcher() throws {
        let cursor = try #require(send(WatchRequest(key: [1]), as: "shop").response).cursor
        #expect(send(WatchRequest(key: [1], cursor: cursor), as: "viewer").isWaiting)
        #expect(n1.handler.waiting.room.restingWatchers.count == 1)
    }

    @Test func seedsDoNotFollowFromHello() {
        #expect(Server(secret: "one").node.table.settings.seed != Server(secret: "other").node.table.settings.seed)
    }
}

/// Any bytes, sent with the method of `Request`.
private struct RawRequest<Request: RequestMessage>: RequestMessage {
    typealias Response = Request.Response
    static var method: Method { Request.method }

    private let payload: [UInt8]

    init(_ payload: [UInt8]) { self.payload = payload }
    init(decoding bytes: UnsafeRawBufferPointer) { payload = Array(bytes) }

    var maxEncodedBytes: Int { payload.count }

    func encode(to bytes: UnsafeMutableRawPointer) -> Int {
        bytes.copyMemory(from: payload, byteCount: payload.count)
        return payload.count
    }
}
