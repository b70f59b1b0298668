import KVCore
import KVHistory
import KVMembership
import KVMetadata
import KVShardMap
import KVWire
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
        let call = try Enveloped<IncrementRequest>(decoding: sent.payload).request.call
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

    @Test func onlyNodesMaySendAnEnvelope() {
        let grant = CallerGrant(name: "shop", readPrefixes: [[]], writePrefixes: [[]]).encoded()
        let forged = Enveloped(request: RunRequest([["SET", "k", "v"]]), encodedGrant: grant, hasNodeCall: false)
        for node in 0...1 { #expect(send(forged, as: "viewer", at: node).error?.code == .invalidArgument) }
        #expect(n1.record(Array("{db0}:k".utf8)) == nil)
        let bytes = forged.encoded()
        for count in 1..<6 + grant.count {
            #expect(n1.answer(to: n1.submit(.run, Array(bytes[..<count])))?.header.code != 0)
        }
        _ = n1.submit(forged)
        #expect(n1.record(Array("{db0}:k".utf8)) != nil)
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
