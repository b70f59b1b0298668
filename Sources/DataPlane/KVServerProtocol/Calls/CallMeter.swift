import Glibc
package import KVCore
import KVWire
import Synchronization

/// Counts and times the calls that have ended, by port, command and outcome. Any thread may read it.
package final class CallMeter: @unchecked Sendable {
    /// The calls of one command at one port.
    package struct Total: Sendable, Hashable {
        package let port: ClientCall.Port
        /// Such as `Get` or `GET`, or `other` for all that the port does not know.
        package let command: String
        /// The numbers of failed calls, by the names of their outcomes.
        package var errors: [String: Int] = [:]
        /// The durations of all calls, including the failed ones.
        package var latency = LatencyHistogram()

        package init(port: ClientCall.Port, command: String) {
            self.port = port
            self.command = command
        }
    }

    // Each command of each port has a row of counters: the sum of its microseconds, its buckets, and its outcomes.
    private static var ports: [ClientCall.Port] { [.native, .grpc, .redis] }
    private static var rowsOfPort: Int { 256 }
    private static var firstOutcome: Int { 32 }
    private static var rowLength: Int { 64 }

    private let counters: UnsafeMutablePointer<Atomic<Int>>
    private let isShared: Bool
    private let clock: @Sendable () -> StopwatchTime

    /// - Parameter isShared: whether several threads end calls. Otherwise a call costs only plain additions.
    package init(isShared: Bool = false, clock: @escaping @Sendable () -> StopwatchTime) {
        assert(LatencyHistogram.bounds.count + 2 <= Self.firstOutcome)
        assert(Self.firstOutcome + CallOutcome.names.count <= Self.rowLength)
        self.isShared = isShared
        self.clock = clock
        let count = Self.ports.count * Self.rowsOfPort * Self.rowLength
        counters = calloc(count, MemoryLayout<Int>.stride).bindMemory(to: Atomic<Int>.self, capacity: count)
    }

    deinit { free(counters) }

    package var now: StopwatchTime { clock() }

    /// Counts a call with its `outcome`. Call it once, when the reply is ready or the caller has left.
    package func end(_ call: ClientCall, now: StopwatchTime) {
        if call.port == .peer { return }
        let row = row(of: Int(call.command), at: call.port)
        let nanoseconds = now.nanoseconds(since: call.arrivedAt)
        add(Int(nanoseconds / 1000), to: row)
        add(1, to: row + 1 + LatencyHistogram.bucket(of: nanoseconds))
        if call.outcome != .ok {
            add(1, to: row + min(Self.firstOutcome + Int(call.outcome.index), Self.rowLength - 1))
        }
    }

    /// Counts a call of the native port, whose reply is this RESPONSE frame. The other ports count their own calls,
    /// each of which may need several requests, or none.
    package func endIfNative(_ call: ClientCall, frame: UnsafeRawPointer, now: StopwatchTime) {
        guard call.port == .native else { return }
        var call = call
        call.outcome = CallOutcome(ofFrame: frame)
        end(call, now: now)
    }

    @inline(__always)
    private func row(of command: Int, at port: ClientCall.Port) -> UnsafeMutablePointer<Atomic<Int>> {
        counters + (Int(port.rawValue) * Self.rowsOfPort + min(command, Self.rowsOfPort - 1)) * Self.rowLength
    }

    @inline(__always)
    private func add(_ amount: Int, to counter: UnsafeMutablePointer<Atomic<Int>>) {
        if isShared {
            counter.pointee.wrappingAdd(amount, ordering: .relaxed)
        } else {
            counter.pointee.store(counter.pointee.load(ordering: .relaxed) &+ amount, ordering: .relaxed)
        }
    }

    /// Adds up several meters. Commands that were never called are left out.
    /// - Parameter redisCommands: the names of the Redis commands, by their numbers.
    package static func totals(of meters: [CallMeter], redisCommands: [String]) -> [Total] {
        ports.flatMap { port in
            let names =
                port == .redis
                ? Dictionary(uniqueKeysWithValues: zip(0..., redisCommands))
                : Dictionary(uniqueKeysWithValues: Method.all.map { (Int($0.method.rawValue), $0.method.shortName) })
            var totals: [String: Total] = [:]
            for command in 0..<rowsOfPort {
                for meter in meters where meter.hasCalls(of: command, at: port) {
                    let name = names[command] ?? "other"
                    meter.add(command, to: &totals[name, default: Total(port: port, command: name)])
                }
            }
            return totals.values.sorted { $0.command < $1.command }
        }
    }

    private func hasCalls(of command: Int, at port: ClientCall.Port) -> Bool {
        // Calls that have added nothing to the sum are in the first bucket.
        let row = row(of: command, at: port)
        return row[0].load(ordering: .relaxed) != 0 || row[1].load(ordering: .relaxed) != 0
    }

    private func add(_ command: Int, to total: inout Total) {
        let row = row(of: command, at: total.port)
        total.latency.seconds += Double(row[0].load(ordering: .relaxed)) / 1e6
        for index in total.latency.buckets.indices {
            total.latency.buckets[index] += row[1 + index].load(ordering: .relaxed)
        }
        for (index, name) in CallOutcome.names.enumerated() {
            let count = row[Self.firstOutcome + index].load(ordering: .relaxed)
            if count > 0 { total.errors[name, default: 0] += count }
        }
    }
}
