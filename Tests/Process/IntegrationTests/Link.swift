import Foundation
import KVMetadata
import KVWire
import Synchronization
import TestCluster

/// Passes connections on to a port of this machine. It knows each caller by its Introduce, and can cut it off.
final class Link: ServerProxy {
    /// The name of every caller that is no node.
    static let client = "client"

    struct State {
        /// The bytes of these callers, and those for them, vanish. Nobody is told.
        var cut: Set<String> = []
        /// Changes the bytes on their way to the target.
        var alter: @Sendable ([UInt8]) -> [UInt8] = { $0 }
        /// How many connections have come, and how many bytes for the target.
        var connections = 0
        var bytes = 0
        /// The connections with these numbers, counted from 1, go to other ports, as at a load balancer.
        var diverted: [Int: Int] = [:]
        /// How long each new connection waits before its bytes pass.
        var openingSeconds = 0.0
    }

    let port: Int
    let state = Mutex(State())
    private let listener: Int32

    init(to target: Int) throws {
        (listener, port) = try boundSocket()
        listen(listener, 64)
        Thread.detachNewThread { [weak self, listener] in
            defer { close(listener) }
            while case let accepted = accept(listener, nil, nil), accepted >= 0 {
                let near = RawConnection(accepted: accepted)
                self?.state.withLock { $0.connections += 1 }
                let diverted = self?.state.withLock { $0.diverted[$0.connections] }
                if let far = try? RawConnection(diverted ?? target) { self?.connect(near, far) }
            }
        }
    }

    /// Its connections keep it alive, and end with their processes.
    deinit { shutdown(listener, Int32(SHUT_RDWR)) }

    func cut(_ caller: String) { state.withLock { _ = $0.cut.insert(caller) } }

    private final class Caller: Sendable {
        private let state = Mutex((name: String?.none, first: [UInt8]()))

        var name: String? { state.withLock { $0.name } }

        /// Takes in what it sends, until the first frame is complete.
        func hear(_ bytes: [UInt8]) {
            state.withLock { state in
                guard state.name == nil else { return }
                state.first += bytes
                let frame = Array(state.first.dropFirst(RawConnection.preface.count))
                guard frame.count >= FrameHeader.byteCount else { return }
                let header = FrameHeader(reading: frame)
                let payload = Array(frame.dropFirst(FrameHeader.byteCount).prefix(Int(header.payloadLength)))
                if header.code != IntroduceRequest.method.rawValue {
                    state.name = Link.client
                } else if payload.count == header.payloadLength {
                    state.name = try? IntroduceRequest(decoding: payload).node
                }
            }
        }
    }

    private func connect(_ near: RawConnection, _ far: RawConnection) {
        let caller = Caller()
        for (source, sink) in [(near, far), (far, near)] {
            sink.sendAtOnce()
            Thread.detachNewThread { [self] in
                Thread.sleep(forTimeInterval: state.withLock { $0.openingSeconds })
                while case var bytes = source.receive(), !bytes.isEmpty {
                    if source === near {
                        caller.hear(bytes)
                        state.withLock { state in
                            state.bytes += bytes.count
                            bytes = state.alter(bytes)
                        }
                    }
                    let name = caller.name
                    if !state.withLock({ name.map($0.cut.contains) ?? false }) { sink.send(bytes) }
                }
                source.end()
                sink.end()
            }
        }
    }
}
