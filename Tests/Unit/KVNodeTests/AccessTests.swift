import KVCore
import KVHistory
import KVMetadata
import KVRedisKeys
import KVReplica
import KVServerProtocol
import KVShardMap
import KVWire
import Testing

@testable import KVNode

/// One guarded node, as callers with different proofs meet it.
private final class GuardedServer {
    let server: Server
    let rules: AccessRules
    var handler: NodeHandler { server.handler }
    var flags: UInt8 = 0
    private let output = OutputBuffer()

    init(_ list: String) throws {
        rules = AccessRules(try AccessList(list))
        server = Server(shardCount: 1, rules: rules)
    }

    /// The status of the answers to requests that arrive together on one connection. An unknown code is nil.
    func send(_ requests: [(method: Method, payload: [UInt8])], connection: UInt64) -> [StatusCode?] {
        let bytes = requests.enumerated().flatMap { Server.frame($1.method, UInt32($0), $1.payload, flags: flags) }
        var state = ServerConnection(limits: server.limits, number: connection)
        var rest = (Preface.bytes + bytes)[...]
        output.clear()
        while !rest.isEmpty {
            let progress = rest.withUnsafeBytes {
                state.receive($0, handler: handler, now: server.now, outputLimit: 1 << 20, output: output)
            }
            rest = rest.dropFirst(progress.consumed)
            guard progress.awaitsTurn else { continue }
            let begun = rest.withUnsafeBytes {
                state.begin($0, handler: handler, now: server.now, output: output)
            }
            while let answer = begun.rest, !answer.step(now: server.now, output: output) {}
            rest = rest.dropFirst(begun.consumed)
        }
        _ = handler.endPass(now: server.now)
        let late = server.world.takeAnswers().flatMap(\.frames)
        return Self.codes(Array(output.bytes) + late)
    }

    func send(_ method: Method, connection: UInt64) -> StatusCode? {
        send([(method, [])], connection: connection).first ?? nil
    }

    private static func codes(_ bytes: [UInt8]) -> [StatusCode?] {
        var codes: [StatusCode?] = []
        bytes.withUnsafeBytes { bytes in
            var rest = bytes[...]
            while case .frame(let header, let payload) = FrameParser.next(
                UnsafeRawBufferPointer(rebasing: rest),
                maxPayloadBytes: 1 << 30
            ) {
                if header.type == FrameType.response.rawValue {
                    codes.append(StatusCode(rawValue: UInt8(truncatingIfNeeded: header.code)))
                }
                rest = rest.dropFirst(FrameHeader.byteCount + payload.count)
            }
        }
        return codes
    }
}

struct AccessTests {
    /// What a caller with one permission may call; `.heartbeat` and its like are for servers, whatever the token.
    private static let allowed: [(Permissions, Set<Method>)] = [
        (.read, [.get, .getShardContents, .scan, .watch, .run]),
        (.write, [.set, .delete, .replicate, .raiseVersions, .increment, .touch, .transact, .lock]),
        (.administer, [.recover, .changeSettings, .getTop, .getPolicy, .changePolicy, .getPlan, .rebuildRegistry]),
    ]
    private static let forKnownCallers: Set<Method> = [.getStatus, .getShardMap, .getView]
    private static let forEverybody: Set<Method> = [.authenticate, .introduce]
    private static let forServers: Set<Method> = [
        .heartbeat, .appendEntries, .gather, .getPositions, .getCommits, .reportFlushes, .getRegistryCopy,
        .reportSubscribers,
    ]

    private static func isRefused(_ code: StatusCode?) -> Bool {
        code == .permissionDenied || code == .unauthenticated
    }

    @Test func everyMethodOfTheDescriptorsHasARule() {
        let known = Self.allowed.reduce(into: Self.forKnownCallers.union(Self.forEverybody).union(Self.forServers)) {
            $0.formUnion($1.1)
        }
        #expect(known == Set(Method.all.map(\.method)))
        #expect(Method(rawValue: 0x0777).need == .nothing)
    }

    /// The lists are written by hand, so that a changed annotation in proto/ cannot weaken a rule unnoticed.
    @Test func theAnnotationsGiveEachMethodItsRules() {
        func methods(where test: (Method) -> Bool) -> Set<Method> { Set(Method.all.map(\.method).filter(test)) }
        for (permission, allowed) in Self.allowed { #expect(methods { $0.need == .permission(permission) } == allowed) }
        #expect(methods { $0.need == .nothing } == Self.forEverybody)
        #expect(methods { $0.need == .anyPermission } == Self.forKnownCallers)
        #expect(methods { $0.need == .membership } == Self.forServers)
        #expect(methods(where: \.isForMembers) == Self.forServers.union([.recover]))
        #expect(methods(where: \.isAudited) == methods { $0.need == .permission(.administer) || $0 == .raiseVersions })
        #expect(methods(where: \.namesItsKeys) == Set(Self.requests(for: [1], beside: [2]).keys).union([.run]))
    }

    /// `write` includes `read`.
    @Test(arguments: [0, 1, 3, 4, 5, 7])
    func aTokenAllowsWhatItSaysAndNoMore(bits: UInt8) throws {
        let permissions = Permissions(rawValue: bits)
        let token = AccessToken.random()
        // Without permissions the token is one that the list does not have.
        let guarded = try GuardedServer(permissions.isEmpty ? "" : "web \(permissions) \(token.digest)")
        let proof = (Method.authenticate, AuthenticateRequest(token: token.text).encoded())
        var may = permissions.isEmpty ? [] : Self.forKnownCallers
        for (permission, methods) in Self.allowed where permissions.contains(permission) { may.formUnion(methods) }
        for (number, entry) in Method.all.enumerated() where !Self.forEverybody.contains(entry.method) {
            let codes = guarded.send([proof, (entry.method, [])], connection: UInt64(number + 10))
            #expect(codes.first == (permissions.isEmpty ? .unauthenticated : .ok))
            #expect(codes.count == 2)
            #expect(Self.isRefused(codes.last!) == !may.contains(entry.method), "\(entry.name) with \(permissions)")
        }
    }

    @Test(arguments: ["write", "write,backup", "write,administer"])
    func onlyAnAdministratorRaisesVersionsAheadOfTheClock(permissions: String) throws {
        let guarded = try GuardedServer("web \(permissions) certificate")
        guarded.handler.identified(connection: 7, names: ["web"])
        let request = RaiseVersionsRequest(shard: 1, above: Version(view: 1000, count: 0))
        let codes = guarded.send([(.raiseVersions, request.encoded())], connection: 7)
        #expect(codes == [permissions == "write,administer" ? .unavailable : .permissionDenied])
    }

    @Test func aBackupListsShardsAndRecordsOnlyItsTime() throws {
        let guarded = try GuardedServer("nightly backup certificate")
        guarded.handler.identified(connection: 7, names: ["nightly"])
        let may = Self.forKnownCallers.union([.getShardContents, .changeSettings])
        for (method, name) in Method.all where !Self.forEverybody.contains(method) {
            #expect(Self.isRefused(guarded.send(method, connection: 7)) == !may.contains(method), "\(name)")
        }
        var change = ChangeSettingsRequest(lastBackupMilliseconds: 1)
        #expect(guarded.send([(.changeSettings, change.encoded())], connection: 7) != [.permissionDenied])
        change.maxKeyBytes = 100
        #expect(guarded.send([(.changeSettings, change.encoded())], connection: 7) == [.permissionDenied])
    }

    /// A routed request is what a port sends that asks nobody.
    @Test(arguments: [0, FrameFlags.routed])
    func nothingIsAllowedWithoutAProof(flags: UInt8) throws {
        let guarded = try GuardedServer("web read \(AccessToken.random().digest)")
        guarded.flags = flags
        for (method, name) in Method.all where method != .authenticate && method != .introduce {
            #expect(guarded.send(method, connection: 1) == .unauthenticated, "\(name)")
        }
    }

    /// Decoding text that is no UTF-8 is slow.
    @Test func requestsThatEverybodyMaySendAreSmall() throws {
        let guarded = try GuardedServer("web read certificate")
        guarded.handler.identified(connection: 7, names: ["web"])
        let payload = AuthenticateRequest(token: String(repeating: "x", count: 3000)).encoded()
        for method in Self.forEverybody.union(Self.forKnownCallers) {
            #expect(guarded.send([(method, payload)], connection: 7) == [.resourceExhausted], "\(method.name)")
            #expect(guarded.send([(method, payload)], connection: 8) == [.unauthenticated], "\(method.name)")
        }
    }

    @Test func refusalsAreCountedAndKeptForTheLog() throws {
        let guarded = try GuardedServer("web read certificate")
        guarded.handler.identified(connection: 7, names: ["web"])
        guarded.handler.identified(connection: 8, names: ["stranger"])
        _ = guarded.send(.get, connection: 7)
        #expect(guarded.server.node.audit.take(endsPeriod: false).isEmpty)
        _ = guarded.send(.set, connection: 7)
        _ = guarded.send(.set, connection: 8)
        guarded.handler.identified(connection: 9, names: ["other"])
        _ = guarded.handler.authenticator?.refuse(.set, on: 9)
        let refusals = guarded.server.node.audit.take(endsPeriod: false)
        #expect(refusals.map(\.name) == ["web", "(none)", "(none)"])
        #expect(refusals.last?.text.hasSuffix("n1 lists no certificate of other: add it to --tokens") == true)
        #expect(guarded.server.node.callsByToken == ["web": 2])
        #expect(guarded.server.node.audit.take(endsPeriod: false).isEmpty)
        // A port counts the calls that it refuses itself.
        let sets = try #require(guarded.server.node.callTotals.first { $0.command == "Set" })
        #expect(sets.latency.count == 2 && sets.errors == ["PERMISSION_DENIED": 1, "UNAUTHENTICATED": 1])
    }

    @Test func errorsSayWhatIsMissing() throws {
        let list = try AccessList("web read certificate")
        func message(_ method: Method, names: [String] = [], token: TokenDigest? = nil) -> String? {
            var caller = Credentials(certificateNames: names, token: token)
            caller.lookUp(in: list)
            return caller.refusal(of: method, at: "n1").description
        }
        #expect(
            message(.set, names: ["web"])
                == "PERMISSION_DENIED: kv.Kv.Set needs the permission write, and this caller has read"
        )
        #expect(
            message(.get)
                == "UNAUTHENTICATED: kv.Kv.Get needs the permission read, and the client has sent no token: "
                + "commands take it from --token-file or SHARDKV_TOKEN"
        )
        #expect(
            message(.getStatus, names: ["x"])?.hasSuffix("n1 lists no certificate of x: add it to --tokens")
                == true
        )
        let token = AccessToken.random()
        let refusal = try #require(message(.get, token: token.digest))
        #expect(refusal.hasSuffix("n1 does not know the token: it is revoked, or not yet in --tokens"))
        #expect(!refusal.contains(token.text) && !refusal.contains(token.digest.description))
    }

    @Test func aRemovedTokenEndsWithItsLine() throws {
        let (old, new) = (AccessToken.random(), AccessToken.random())
        let guarded = try GuardedServer("web read \(old.digest)")
        let proof = (Method.authenticate, AuthenticateRequest(token: old.text).encoded())
        let get = (Method.get, GetRequest(key: guarded.server.key()).encoded())
        #expect(guarded.send([proof, get], connection: 5) == [.ok, .ok])
        guarded.rules.replace(with: try AccessList("web read \(old.digest)\nweb read \(new.digest)"))
        guarded.handler.beginPass(now: guarded.server.now)
        #expect(guarded.send([get], connection: 5) == [.ok])
        guarded.rules.replace(with: try AccessList("web read \(new.digest)"))
        guarded.handler.beginPass(now: guarded.server.now)
        #expect(guarded.send([get], connection: 5) == [.unauthenticated])
    }

    /// Those that come alone are answered together, from all callers.
    @Test func requestsOfSeveralConnectionsAreCheckedEachByItsOwn() throws {
        let token = AccessToken.random()
        let guarded = try GuardedServer("web read \(token.digest)")
        let proof = (Method.authenticate, AuthenticateRequest(token: token.text).encoded())
        for connection in [2, 3, 5] as [UInt64] { #expect(guarded.send([proof], connection: connection) == [.ok]) }
        let payload = GetRequest(key: guarded.server.key()).encoded()
        payload.withUnsafeBytes { payload in
            let requests = (1...5).map {
                RequestFrame(method: .get, requestID: 1, timeoutMilliseconds: 0, payload: payload, connection: $0)
            }
            let output = OutputBuffer()
            var refused: [Int] = []
            requests.withUnsafeBufferPointer {
                guarded.handler.handleEach($0, now: guarded.server.now, output: output) { index, _ in
                    if FrameHeader(reading: output.bytes.baseAddress!).code != 0 { refused.append(index) }
                    output.clear()
                }
            }
            #expect(refused == [0, 3])
        }
    }

    /// As they come by gRPC, from many callers on one connection.
    @Test func callsThatBringTheirProofAreCheckedEachByItsOwn() throws {
        let (reader, operatorToken) = (AccessToken.random(), AccessToken.random())
        let guarded = try GuardedServer("web read \(reader.digest)\nops administer \(operatorToken.digest)")
        func code(_ method: Method, _ token: AccessToken? = nil, names: [String] = []) -> StatusCode? {
            guarded.handler.beginPass(now: guarded.server.now)
            guarded.handler.identified(connection: 7, names: names)
            guarded.handler.authenticator?.present(token: token.map { Array($0.text.utf8) }, on: 7)
            let code = guarded.send(method, connection: 7)
            return Self.isRefused(code) ? code : nil
        }
        #expect(code(.get, reader) == nil)
        #expect(code(.set, reader) == .permissionDenied)
        #expect(code(.recover, operatorToken) == nil)
        for method in [Method.get, .set, .recover, .getStatus] { #expect(code(method) == .unauthenticated) }
        #expect(code(.recover, reader) == .permissionDenied)
        #expect(code(.get, names: ["web"]) == .unauthenticated)
        guarded.rules.replace(with: try AccessList("web read certificate"))
        #expect(code(.get, names: ["web"]) == nil)
        // What a call shows itself counts for it.
        #expect(code(.get, reader, names: ["web"]) == .unauthenticated)
        guarded.handler.identified(connection: 7, names: ["n1"])
        #expect(code(.set) == nil)
    }

    /// For each method that names keys, a request for each place in which a key can stand.
    private static func requests(for key: [UInt8], beside own: [UInt8]) -> [Method: [any Message]] {
        let (get, set, delete) = (GetRequest(key: key), SetRequest(key: key, value: [0x31]), DeleteRequest(key: key))
        let (increment, touch) = (IncrementRequest(key: key, amount: 1), TouchRequest(key: key, persist: true))
        let operations: [TransactRequest.Operation] = [
            .get(get), .set(set), .delete(delete), .increment(increment), .touch(touch),
        ].map { .init(request: $0) }
        let first = TransactRequest.Operation(request: .get(GetRequest(key: own)))
        let checks = [own, key].map { TransactRequest.Check(key: $0, condition: .value([1])) }
        let transactions = operations.flatMap {
            [TransactRequest(then: [first, $0]), TransactRequest(then: [first], otherwise: [$0])]
        }
        let call = CallID(client: 1, number: 1, firstOpen: 1, began: 1)
        return [
            .get: [get], .set: [set], .delete: [delete], .increment: [increment], .touch: [touch],
            .replicate: [ReplicateRequest(SetRequest(key: key, call: call), shard: 1)],
            .transact: transactions + [TransactRequest(checks: checks)],
            .lock: [LockRequest(key: key, owner: [0x31], ttlMilliseconds: 1000)], .scan: [ScanRequest(prefix: key)],
            .watch: [WatchRequest(key: key), WatchRequest(key: key, isPrefix: true)],
        ]
    }

    /// `Method.all` is generated from the .proto files, so a new method is refused, or fails this test.
    @Test(arguments: [0, FrameFlags.routed])
    func noMethodTakesALimitedTokenBeyondItsPrefixes(flags: UInt8) throws {
        let guarded = try GuardedServer("shop read,write certificate prefix=cart: prefix=shop:")
        guarded.handler.identified(connection: 7, names: ["shop"])
        guarded.flags = flags
        let own = Array("shop:1".utf8)
        for (method, name) in Method.all where !Self.forEverybody.union(Self.forKnownCallers).contains(method) {
            // A Run refuses in the replies of its commands: see the next test.
            if method == .run { continue }
            guard let allowed = Self.requests(for: own, beside: own)[method] else {
                #expect(Self.isRefused(guarded.send(method, connection: 7)), "\(name)")
                continue
            }
            for request in allowed {
                #expect(guarded.send([(method, request.encoded())], connection: 7) == [.ok], "\(name)")
            }
            for key in ["blog:1", "shop", "", "{shop:1}"] {
                for request in Self.requests(for: Array(key.utf8), beside: own)[method]! {
                    #expect(
                        guarded.send([(method, request.encoded())], connection: 7) == [.permissionDenied],
                        "\(name) \(key)"
                    )
                }
            }
        }
    }

    @Test func aRunStaysWithinItsTokensPrefixes() throws {
        let guarded = try GuardedServer("shop read,write certificate prefix={db0}:shop:")
        guarded.handler.identified(connection: 7, names: ["shop"])
        var run = RunRequest([["SET", "shop:1", "v"], ["SET", "blog", "v"], ["RENAME", "shop:1", "blog"]])
        #expect(guarded.send([(.run, run.encoded())], connection: 7) == [.ok])
        run.database = 1
        #expect(guarded.send([(.run, run.encoded())], connection: 7) == [.ok])
        let stored = ["{db0}:shop:1", "{db0}:blog", "{db1}:shop:1"].map { guarded.server.record(Array($0.utf8)) != nil }
        #expect(stored == [true, false, false])
        #expect(guarded.server.node.audit.take(endsPeriod: false).first?.name == "shop")

        guarded.server.node.settings.shardedDatabases.insert(0)
        let prefixes = [
            "{db0.17}:shop:": true, "{db0}!mshop:": false, "{db0.": false, "{db0}!s": false,
            "{db0}!layout": false, "{db1.17}:shop:": false,
        ]
        for (prefix, isAllowed) in prefixes {
            let codes = guarded.send([(.scan, ScanRequest(prefix: Array(prefix.utf8)).encoded())], connection: 7)
            #expect(codes == [isAllowed ? .ok : .permissionDenied], "\(prefix)")
        }
    }

    @Test func aTokenCountsOnlyForTheRequestsBehindIt() throws {
        let (writer, reader) = (AccessToken.random(), AccessToken.random())
        let guarded = try GuardedServer("a write \(writer.digest)\nb read \(reader.digest)")
        let proofs = [writer, reader].map { (Method.authenticate, AuthenticateRequest(token: $0.text).encoded()) }
        let set = (Method.set, SetRequest(key: [1]).encoded())
        #expect(
            guarded.send([set, proofs[0], set, proofs[1], set], connection: 5) == [
                .unauthenticated, .ok, .ok, .ok, .permissionDenied,
            ]
        )
    }

    /// The requests behind it would be UNAUTHENTICATED, which no client retries.
    @Test(arguments: [Method.authenticate, .introduce, .get])
    func aProofOfIdentityIsNeverShed(method: Method) {
        let frame = RequestFrame(
            method: method,
            requestID: 1,
            timeoutMilliseconds: 1,
            payload: .init(start: nil, count: 0)
        )
        #expect(Shedding(timeouts: .max).refuses(frame) == (method == .get))
    }

    @Test func anAdministrativeCallIsLoggedWithItsCaller() throws {
        let guarded = try GuardedServer("ops administer certificate")
        guarded.handler.accepted(connection: 7, from: "10.0.0.9")
        guarded.handler.identified(connection: 7, names: ["ops"])
        for method in [Method.getStatus, .changeSettings] { _ = guarded.send(method, connection: 7) }
        let expected = AuditLog.Entry(.administrative, name: "ops", host: "10.0.0.9", "kv.AdminService.ChangeSettings")
        #expect(guarded.server.node.audit.take(endsPeriod: false) == [expected])
    }

    @Test func aNodesCertificateProvesMembership() throws {
        let guarded = try GuardedServer("web read certificate")
        guarded.handler.identified(connection: 7, names: ["web"])
        guarded.handler.identified(connection: 8, names: ["n1"])
        #expect(guarded.send(.heartbeat, connection: 7) == .unauthenticated)
        #expect(guarded.send(.set, connection: 7) == .permissionDenied)
        #expect(!Self.isRefused(guarded.send(.heartbeat, connection: 8)))
        #expect(!Self.isRefused(guarded.send(.set, connection: 8)))
        guarded.handler.ended(connection: 8)
        #expect(guarded.send(.heartbeat, connection: 8) == .unauthenticated)
    }
}
