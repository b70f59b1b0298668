import Glibc
import KVTLS
import TestCluster
import TestTiers
import Testing

@testable import KVEventLoop

struct TLSLayerTests {
    /// A client at the other end of a socket that takes as little as it likes.
    private final class Peer {
        var session: TLSSession
        private let answer = CipherBuffer()
        private(set) var received: [UInt8] = []

        init(_ context: TLSContext) { session = TLSSession(context, expectedName: "n1") }

        func take(_ bytes: UnsafeRawBufferPointer) throws(TLSError) {
            let room = UnsafeMutableRawBufferPointer.allocate(byteCount: session.heldBytes + bytes.count, alignment: 1)
            defer { room.deallocate() }
            received += room[..<(try session.decrypt(bytes, into: room, answer: answer))]
        }

        func shakeHands(with layer: TLSLayer) throws(TLSError) {
            let toClient = CipherBuffer()
            let room = UnsafeMutableRawBufferPointer.allocate(byteCount: 1 << 16, alignment: 1)
            defer { room.deallocate() }
            try session.start(answer: answer)
            while answer.count > 0 {
                _ = try layer.session.decrypt(answer.bytes, into: room, answer: toClient)
                answer.clear()
                try take(toClient.bytes)
                toClient.clear()
            }
        }
    }

    /// A turn takes a full socket of large records, and few of tiny ones.
    @Test(arguments: [(1, 1..<400), (16_384, 196_608..<196_609)])
    func aTurnEndsByItsRecords(recordBytes: Int, expected: Range<Int>) throws {
        let certificates = try TestCertificates(["n1@127.0.0.1"])
        let files = TLSFiles(certificate: certificates.certificate("n1"), key: certificates.key("n1"))
        let layer = TLSLayer(try TLSContext(files, role: .server(needsCertificate: false)))
        let peer = Peer(try TLSContext(TLSFiles(authorities: certificates.authority), role: .client))
        try peer.shakeHands(with: layer)
        let (socket, workspace) = (CipherBuffer(), TLSWorkspace(budgetBytes: 0, loopCount: 1))
        let room = UnsafeMutableRawBufferPointer.allocate(byteCount: 256 << 10, alignment: 1)
        defer { room.deallocate() }
        room.initializeMemory(as: UInt8.self, repeating: 7)
        while socket.count < 196_608 { try peer.session.encrypt(.init(rebasing: room[..<recordBytes]), to: socket) }
        var rest = socket.bytes[...]
        func receive(_ buffer: UnsafeMutableRawBufferPointer) -> Int {
            let part = rest.prefix(buffer.count)
            buffer.copyMemory(from: .init(rebasing: part))
            rest = rest.dropFirst(part.count)
            return part.count
        }
        let buffer = layer.readBuffer(in: workspace, for: room.count)
        let arrived = UnsafeRawBufferPointer(rebasing: buffer[..<receive(buffer)])
        #expect(expected.contains(try layer.decrypt(arrived, isFull: true, into: room, workspace, receive)))
    }

    /// Whatever the socket takes at a time, each byte arrives once, and its sender is told so only then.
    @Test(arguments: 1...inputSize(small: 1, full: 8) as ClosedRange<UInt64>)
    func everyByteArrivesOnceThroughANarrowSocket(seed: UInt64) throws {
        let certificates = try TestCertificates(["n1@127.0.0.1"])
        let files = TLSFiles(certificate: certificates.certificate("n1"), key: certificates.key("n1"))
        let layer = TLSLayer(try TLSContext(files, role: .server(needsCertificate: false)))
        let peer = Peer(try TLSContext(TLSFiles(authorities: certificates.authority), role: .client))
        try peer.shakeHands(with: layer)

        var generator = SeededGenerator(seed: seed)
        let buffer = CipherBuffer()
        var appended: [UInt8] = []
        var queue: [UInt8] = []
        var failure: TLSError?
        while appended.count < 2_000_000 || !queue.isEmpty {
            if appended.count < 2_000_000 && Bool.random(using: &generator) {
                let count = Int.random(
                    in: 1...[100, 20_000, 600_000].randomElement(using: &generator)!,
                    using: &generator
                )
                let more = (0..<count).map { UInt8(truncatingIfNeeded: appended.count + $0 * 7) }
                appended += more
                queue += more
            }
            if queue.isEmpty { continue }
            let done = queue.withUnsafeBytes { bytes in
                layer.send(bytes, by: buffer) { offered in
                    errno = EAGAIN
                    if Int.random(in: 0..<3, using: &generator) == 0 { return -1 }
                    let limit =
                        Bool.random(using: &generator) ? offered.count : Int.random(in: 1...50_000, using: &generator)
                    let taken = UnsafeRawBufferPointer(rebasing: offered[..<min(limit, offered.count)])
                    do throws(TLSError) { try peer.take(taken) } catch { failure = error }
                    return taken.count
                }
            }
            #expect(failure == nil)
            #expect(done >= 0 || errno == EAGAIN)
            queue.removeFirst(max(0, done))
            // What waits in the layer is not all confirmed.
            if layer.heldBytes > 0 { #expect(!queue.isEmpty) }
        }
        #expect(peer.received == appended)
    }
}
