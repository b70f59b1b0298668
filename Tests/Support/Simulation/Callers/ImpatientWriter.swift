internal import KVCore
internal import KVMembership
internal import KVRedisPort
internal import KVServerProtocol
internal import KVWire
internal import Synchronization

/// Sends writes to a node at the moment at which it hangs, and closes their connections after a timeout that the node
/// does not know. The writes bypass the simulated network, because a node only notices a close that has reached it.
package final class ImpatientWriter {
    /// The client's end of a connection. It ignores all replies.
    private final class Socket: ConnectionProbe, PortPeer {
        let closed = Atomic(false)

        var isClosed: Bool { closed.load(ordering: .relaxed) }

        func serverSends(_ bytes: [UInt8]) {}
        func serverCloses() {}
        func nodeTakes(_ requestID: UInt32, handle: () -> Void) { handle() }
        func nodeAnswers(_ header: FrameHeader, _ payload: UnsafeRawBufferPointer) {}
    }

    private static let firstConnection: UInt64 = 5 << 59
    /// The timeout that a native request states, which equals that of a Redis command.
    private static let statedTimeoutMilliseconds: UInt64 = 4000

    private unowned let cluster: SimulatedCluster
    private let kinds: [LateWriter.Kind]
    private var count = 0

    package init(_ cluster: SimulatedCluster, usesRedis: Bool = true) {
        self.cluster = cluster
        kinds = LateWriter.Kind.allCases.filter { usesRedis || $0 != .redis }
    }

    /// Sends a write of each kind to a node that has just begun to hang, and returns their values.
    @discardableResult
    package func writeEachKind(at node: String, timeoutMilliseconds: UInt64) -> [String] {
        guard let process = cluster.processes[node], process.isHung, process.hasTicked else { return [] }
        return kinds.map { write($0, to: process, timeoutMilliseconds: timeoutMilliseconds) }
    }

    private func write(_ kind: LateWriter.Kind, to process: SimulatedProcess, timeoutMilliseconds: UInt64) -> String {
        count += 1
        let value = "impatient-\(count)"
        let connection = Self.firstConnection + UInt64(count)
        let index = count % process.loops.count
        let loop = process.loops[index]
        let socket = Socket()
        let sentAt = process.now
        let arrivedAt = process.stopwatch
        var request = SetRequest(key: Array(kind.key.utf8), value: Array(value.utf8))
        if kind == .withID { request.requestID = cluster.newRequestID(on: LateWriter.machine) }
        process.whenAwake { [cluster, request] in
            guard cluster.lives(process) else { return }
            let stall = process.now.milliseconds(since: sentAt)
            if socket.isClosed, stall >= cluster.times.accusation { cluster.checkers?.lateWrites.noteAbandoned(value) }
            if kind == .redis {
                let token = SimulatedToken.application.rawValue
                let commands = "AUTH \(token)\r\nSELECT \(LateWriter.database)\r\nSET late \(value)\r\n"
                loop.accept(socket, as: connection, at: process.redisPort, ageMilliseconds: stall, probe: socket)
                loop.receive(Array(commands.utf8), on: connection, arrivedAt: arrivedAt)
            } else {
                loop.acceptNative(connection, ageMilliseconds: stall, probe: socket)
                process.answer(
                    request,
                    connection: connection,
                    loop: index,
                    isRouted: kind == .routed,
                    arrivedAt: arrivedAt,
                    timeoutMilliseconds: Self.statedTimeoutMilliseconds
                ) { _ in }
            }
        }
        cluster.after(timeoutMilliseconds) { [cluster, number = process.number] in
            socket.closed.store(true, ordering: .relaxed)
            cluster.living(number)?.whenAwake {
                guard let loop = cluster.living(number)?.loops[index] else { return }
                if kind == .redis { loop.close(connection) } else { loop.hangUp(connection) }
            }
        }
        return value
    }
}
