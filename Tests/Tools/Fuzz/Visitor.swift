internal import Foundation
internal import Fuzzing
internal import KVMetadata
internal import KVTLS
internal import KVWire
internal import TestCluster

/// One connection to any port of a server. It takes small steps in any order: it asks, sends a part, reads a part,
/// garbles, changes its keys, and vanishes.
final class Visitor {
    enum Port: CaseIterable { case native, grpc, redis, admin }

    enum Credential: CaseIterable {
        case nothing, wrongToken, readToken, writeToken, listedCertificate, unlistedCertificate, foreignCertificate
    }

    /// What many visitors have in common for a while. Some faults show only when many do the same.
    struct Kind {
        var node: Int
        var port: Port
        var credential: Credential
        var usesTLS: Bool
        /// The size of the TLS records into which the client splits its hello, or nil if it does not split it.
        var helloRecordBytes: Int?
        /// It reads nothing, so that its answers pile up.
        var isDeaf: Bool
        /// How likely it leaves at a step, and how likely it does some other mischief.
        var haste: Double
        var mischief: Double

        init(_ fuzzer: inout RequestFuzzer) {
            node = fuzzer.number(in: 0...FuzzCluster.nodes.count - 1)
            port = fuzzer.pick([.native, .native, .native, .native, .grpc, .grpc, .redis, .redis, .admin])
            credential = port == .admin ? .nothing : fuzzer.pick(Credential.allCases + [.readToken, .writeToken])
            usesTLS = fuzzer.chance(port == .admin ? 0.05 : node == FuzzSecurity.lenientNode ? 0.3 : 0.95)
            helloRecordBytes = fuzzer.chance(0.25) ? fuzzer.pick([1, 1, 7, 100]) : nil
            isDeaf = fuzzer.chance(0.25)
            haste = fuzzer.pick([0.001, 0.01, 0.2])
            mischief = fuzzer.pick([0, 0.002, 0.05])
        }
    }

    private let kind: Kind
    private let socket: FuzzSocket
    private var language: any Language
    private let mayRead: Bool
    /// A garbled byte could turn a writer's Get into a Delete.
    private let mayGarble: Bool

    init(_ kind: Kind, _ security: FuzzSecurity, _ fuzzer: inout RequestFuzzer) throws {
        self.kind = kind
        var tls = FuzzTLS.Options(isVersion12: fuzzer.chance(0.3))
        tls.isHTTP2 = fuzzer.chance(kind.port == .grpc ? 0.9 : 0.1)
        if kind.mischief > 0 && fuzzer.chance(0.1) { tls.authorityCount = fuzzer.pick([200, 15_000]) }
        var token: String?
        func show(_ name: String, of authority: TestCertificates) {
            tls.identity = (authority.certificate(name), authority.key(name))
        }
        switch kind.credential {
        case .nothing: break
        case .wrongToken: token = AccessToken.random().text
        case .readToken: token = security.reader.text
        case .writeToken: token = security.writer.text
        case .listedCertificate: show("listed", of: security.certificates)
        case .unlistedCertificate: show("unlisted", of: security.certificates)
        case .foreignCertificate: show(fuzzer.pick(["listed", "n1"]), of: security.foreign)
        }
        let mayWrite = kind.credential == .writeToken || kind.credential == .listedCertificate && kind.usesTLS
        mayRead = mayWrite || kind.credential == .readToken
        mayGarble = !mayWrite
        let asker = Asker(token: token, mayRead: mayRead, mayWrite: mayWrite)
        let ports = security.ports[kind.node]
        let number: Int
        switch kind.port {
        case .native: (number, language) = (ports.native, NativeLanguage(asker, &fuzzer))
        case .grpc: (number, language) = (ports.grpc, GRPCLanguage(asker))
        case .redis: (number, language) = (fuzzer.pick([ports.redis, ports.cluster]), RedisLanguage(asker))
        case .admin: (number, language) = (ports.admin, HTTPLanguage())
        }
        socket = try FuzzSocket(number, tls: kind.usesTLS ? tls : nil, isNarrow: kind.isDeaf)
        if kind.usesTLS, let size = kind.helloRecordBytes { splitHello(into: size, padding: &fuzzer) }
        socket.write(language.opening)
        if fuzzer.chance(0.3) { socket.dropOnClose() }
    }

    /// Cuts the hello into small records. Some hellos claim to be much longer, and go on with zeros.
    private func splitHello(into size: Int, padding fuzzer: inout RequestFuzzer) {
        var hello = Array(socket.unsent.dropFirst(5))
        if fuzzer.chance(0.3) {
            let length = fuzzer.pick([20_000, 100_000, 131_000])
            hello.replaceSubrange(1..<4, with: length.bigEndianBytes(3))
            hello += [UInt8](repeating: 0, count: fuzzer.pick([1000, length / 2, length]))
        }
        socket.unsent = []
        for start in stride(from: 0, to: hello.count, by: size) {
            let part = hello[start...].prefix(size)
            for byte in [22, 3, 1, 0, UInt8(part.count)] { socket.unsent.append(byte) }
            socket.unsent += part
        }
    }

    /// - Returns: false if the connection has ended.
    func step(_ fuzzer: inout RequestFuzzer, _ tally: inout FuzzTally) -> Bool {
        if fuzzer.chance(kind.haste) { return false }
        if fuzzer.chance(kind.mischief) { doMischief(&fuzzer) }
        if fuzzer.chance(0.5) && socket.tls?.isEstablished != false { ask(&fuzzer) }
        socket.write([])
        guard socket.flush(limit: fuzzer.chance(0.8) ? .max : fuzzer.pick([1, 5, 17, 1000, 20_000])),
            listen(&fuzzer, &tally)
        else {
            tally.endedConnections += 1
            return false
        }
        return true
    }

    private func doMischief(_ fuzzer: inout RequestFuzzer) {
        switch fuzzer.number(in: 0...5) {
        case 0: socket.tls?.close()
        case 1: socket.endSending()
        case 2 where !socket.unsent.isEmpty && socket.tls != nil:
            socket.unsent[fuzzer.number(in: socket.unsent.startIndex...socket.unsent.endIndex - 1)] ^= 0x55
        case 3 where mayGarble:
            var bytes = language.speak(&fuzzer)
            bytes[fuzzer.number(in: 0...min(30, bytes.count - 1))] = UInt8(fuzzer.number(in: 0...255))
            language.isGarbled = true
            socket.write(bytes)
        default: for _ in 0..<fuzzer.pick([1, 1, 30]) { socket.tls?.updateKeys() }
        }
    }

    private func ask(_ fuzzer: inout RequestFuzzer) {
        guard socket.unsent.count < 1 << 20 else { return }
        let bytes = (0..<fuzzer.pick([1, 1, 1, 3, 40])).flatMap { _ in language.speak(&fuzzer) }
        // In small records, where there is TLS.
        let size = bytes.count < 2000 && fuzzer.chance(0.1) ? fuzzer.pick([1, 7]) : bytes.count
        for start in stride(from: 0, to: bytes.count, by: size) { socket.write(Array(bytes[start...].prefix(size))) }
    }

    private func listen(_ fuzzer: inout RequestFuzzer, _ tally: inout FuzzTally) -> Bool {
        if kind.isDeaf && socket.tls?.isEstablished != false { return true }
        guard let arrived = socket.receive(limit: fuzzer.chance(0.9) ? 1 << 18 : 100) else { return false }
        if !mayRead && arrived.contains(HonestValue.mark) { tally.faults.append("a value went to an anonymous client") }
        language.hear(arrived, &tally)
        return true
    }
}

extension Int {
    func bigEndianBytes(_ count: Int) -> [UInt8] {
        (0..<count).reversed().map { UInt8(truncatingIfNeeded: self >> (8 * $0)) }
    }
}
