internal import Foundation
internal import Fuzzing
internal import KVWire

/// The messages that a visitor sends to one kind of port, and how it checks the answers.
protocol Language {
    var opening: [UInt8] { get }
    /// The server may have read other bytes than those that were generated.
    var isGarbled: Bool { get set }
    /// A request or another message, never empty.
    mutating func speak(_ fuzzer: inout RequestFuzzer) -> [UInt8]
    mutating func hear(_ arrived: [UInt8], _ tally: inout FuzzTally)
}

/// Chooses a visitor's requests. A visitor without write permission tries to delete the honest client's values.
struct Asker {
    struct Request {
        var method: Method
        var payload: [UInt8]
        /// What a Get must return.
        var expected: HonestValue?
    }

    var token: String?
    var mayRead: Bool
    var mayWrite: Bool

    func request(_ fuzzer: inout RequestFuzzer) -> Request {
        let honest = fuzzer.pick(HonestValue.all)
        let hotKey = [UInt8(honest.number % 4)]
        switch fuzzer.number(in: 0...19) {
        case 0..<6: return Request(method: .get, payload: honest.get, expected: honest)
        case 6: return Request(method: .get, payload: HonestValue.all[0].get, expected: HonestValue.all[0])
        case 7 where !mayWrite: return Request(method: .delete, payload: honest.delete)
        case 8, 9: return Request(method: .get, payload: GetRequest(key: hotKey).encoded())
        case 10:
            let value = [UInt8](repeating: 1, count: fuzzer.pick([10, 10, 3000, 70_000, 250_000]))
            return Request(method: .set, payload: SetRequest(key: hotKey, value: value).encoded())
        case 11 where fuzzer.chance(0.1):
            return Request(method: .transact, payload: ForgedTree.request(&fuzzer).encoded())
        default:
            // A wrong token would take the permissions away.
            // Random settings or policies would make the cluster refuse the requests that check it.
            let methods = Method.all.map(\.method).filter { $0 != .changeSettings && $0 != .changePolicy }
            let method = fuzzer.pick(methods.filter { !mayRead || $0 != .authenticate })
            return Request(method: method, payload: fuzzer.payload(of: method))
        }
    }

    /// Whether a server may answer OK.
    func may(_ method: Method) -> Bool {
        switch method {
        case .set, .delete, .replicate, .raiseVersions, .increment, .touch, .transact, .lock: mayWrite
        case .get, .getShardContents, .getStatus, .getShardMap, .getView, .authenticate, .scan, .watch, .run: mayRead
        default: false
        }
    }
}

/// The protocol of proto/PROTOCOL.md. Each answer must belong to a request of this connection.
struct NativeLanguage: Language {
    let opening: [UInt8]
    var isGarbled = false
    private let asker: Asker
    private var reader = AnswerReader()
    private var lastID: UInt32
    private var open: [UInt32: (method: Method, expected: HonestValue?)] = [:]

    init(_ asker: Asker, _ fuzzer: inout RequestFuzzer) {
        self.asker = asker
        lastID = UInt32(fuzzer.number(in: 1...1 << 31))
        let token = asker.token.map { AuthenticateRequest(token: $0).encoded() }
        opening = Preface.bytes + (token.map { [lastID] in FuzzConnection.frame(.authenticate, lastID, $0) } ?? [])
        if token != nil { open[lastID] = (.authenticate, nil) }
    }

    mutating func speak(_ fuzzer: inout RequestFuzzer) -> [UInt8] {
        if fuzzer.chance(0.05) { return FuzzConnection.frame(.get, lastID, [], type: .cancel) }
        let request = asker.request(&fuzzer)
        lastID += 1
        open[lastID] = (request.method, request.expected)
        return FuzzConnection.frame(request.method, lastID, request.payload, isRouted: fuzzer.chance(0.5))
    }

    mutating func hear(_ arrived: [UInt8], _ tally: inout FuzzTally) {
        for answer in reader.read(arrived) {
            tally.answers[answer.status?.name ?? "?", default: 0] += 1
            if isGarbled { continue }
            guard let request = open.removeValue(forKey: answer.requestID) else {
                return tally.faults.append("an answer came to no request of its connection")
            }
            guard answer.status == .ok else { continue }
            if !asker.may(request.method) { tally.faults.append("\(request.method.name) needed no permission") }
            if request.expected?.isIn(answer.payload) == false { tally.faults.append("a Get returned another value") }
        }
    }
}

/// gRPC, with frames of HTTP/2 at the wrong places between the calls.
struct GRPCLanguage: Language {
    private enum Frame: UInt8, CaseIterable {
        case data, headers, priority, reset, settings, promise, ping, goAway, window, continuation
    }

    var isGarbled = false
    private let asker: Asker
    private var stream = -1
    private var input: [UInt8] = []

    init(_ asker: Asker) { self.asker = asker }

    var opening: [UInt8] { Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8) + Self.frame(.settings, 0, []) }

    mutating func speak(_ fuzzer: inout RequestFuzzer) -> [UInt8] {
        let recent = max(1, stream - 2 * fuzzer.number(in: 0...3))
        switch fuzzer.number(in: 0...199) {
        case 0..<20: return Self.frame(.window, fuzzer.pick([0, 0, recent]), 100_000.bigEndianBytes(4))
        case 20..<30 where stream > 0: return Self.frame(.reset, recent, 8.bigEndianBytes(4))
        case 30..<34: return Self.frame(.ping, 0, 0.bigEndianBytes(8))
        case 34..<38: return Self.frame(.settings, 0, [0, 4] + fuzzer.pick([0, 1, 1 << 20]).bigEndianBytes(4))
        case 38:
            let payload = [UInt8](repeating: fuzzer.pick([0, 255]), count: fuzzer.pick([0, 4, 5, 8, 100]))
            return Self.frame(fuzzer.pick(Frame.allCases), recent, payload, flags: fuzzer.pick([0, 1, 4, 8, 255]))
        default: return call(&fuzzer)
        }
    }

    private mutating func call(_ fuzzer: inout RequestFuzzer) -> [UInt8] {
        let request = asker.request(&fuzzer)
        let method = request.method.name.split(separator: ".")
        let path = "/\(method.dropLast().joined(separator: "."))/\(method.last!)"
        let others = ["/grpc.health.v1.Health/Check", "/grpc.health.v1.Health/Watch", "/", Self.reflection]
        var headers = [
            (":method", "POST"), (":scheme", "https"), (":path", fuzzer.chance(0.9) ? path : fuzzer.pick(others)),
            (":authority", "fuzz"), ("content-type", "application/grpc"),
        ]
        if let token = asker.token { headers.append(("authorization", "Bearer \(token)")) }
        if fuzzer.chance(0.3) { headers.append(("grpc-timeout", fuzzer.pick(["0n", "1m", "5S", "99999999H", "-1S"]))) }
        let block = headers.flatMap { [0, UInt8($0.utf8.count)] + $0.utf8 + [UInt8($1.utf8.count)] + $1.utf8 }
        let length = fuzzer.chance(0.95) ? request.payload.count : fuzzer.pick([0, 200_000, 1 << 31, 1 << 32 - 1])
        // Larger ones would break the flow control at once.
        let message = [fuzzer.chance(0.98) ? 0 : 1] + length.bigEndianBytes(4) + request.payload.prefix(16_000)
        stream += 2
        return Self.frame(.headers, stream, block, flags: 4)
            + Self.frame(.data, stream, message, flags: fuzzer.chance(0.95) ? 1 : 0)
    }

    mutating func hear(_ arrived: [UInt8], _ tally: inout FuzzTally) {
        var rest = (input + arrived)[...]
        while rest.count >= 9, case let length = rest.prefix(3).reduce(0, { $0 << 8 | Int($1) }),
            rest.count >= 9 + length
        {
            let (type, flags) = (rest[rest.startIndex + 3], rest[rest.startIndex + 4])
            if type == Frame.headers.rawValue && flags & 1 != 0 { tally.answers["of gRPC", default: 0] += 1 }
            rest = rest.dropFirst(9 + length)
        }
        input = Array(rest)
    }

    private static let reflection = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo"

    private static func frame(_ type: Frame, _ stream: Int, _ payload: [UInt8], flags: UInt8 = 0) -> [UInt8] {
        payload.count.bigEndianBytes(3) + [type.rawValue, flags] + stream.bigEndianBytes(4) + payload
    }
}

/// HTTP/1.1 for the admin port.
struct HTTPLanguage: Language {
    let opening: [UInt8] = []
    var isGarbled = false

    func speak(_ fuzzer: inout RequestFuzzer) -> [UInt8] {
        let method = fuzzer.chance(0.9) ? "GET" : fuzzer.pick(["HEAD", "POST", "CONNECT"])
        let path = fuzzer.pick(["/healthz", "/readyz", "/metrics", "/", "/status.json", "/%", "/healthz?a=\u{E4}"])
        let odd = [
            "Content-Length: 99999999999999999999", "Content-Length: 100000", "Transfer-Encoding: chunked",
            "Connection: close", "Upgrade: h2c", "Long: " + String(repeating: "a", count: 100_000),
        ]
        return Array(
            "\(method) \(path) HTTP/1.1\r\n\(fuzzer.chance(0.9) ? "Host: fuzz" : fuzzer.pick(odd))\r\n\r\n".utf8
        )
    }

    func hear(_ arrived: [UInt8], _ tally: inout FuzzTally) {
        tally.answers["of HTTP", default: 0] += arrived.ranges(of: Array("HTTP/1.1 ".utf8)).count
    }
}
