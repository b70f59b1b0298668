internal import ShardKV
internal import Synchronization

/// Counters that callers increment by one. Each increment must count exactly once, through every failover.
final class Sums: Sendable {
    private struct Counter {
        /// What the increments returned.
        var results: [Int64] = []
        var inDoubt = 0
    }

    private static let keys = (1...6).map { "\(Observer.ignoredPrefix)sum\($0)" }

    private let counters = Mutex<[String: Counter]>([:])

    /// Increments the counters in turn, until the load ends.
    func increment(_ client: ShardKVClient, _ recorder: Recorder, pauseMilliseconds: Int) async {
        while recorder.isLoaded {
            for key in Self.keys where recorder.isLoaded {
                let begin = recorder.now
                do throws(ShardKVError) {
                    let sum = try await client.increment(key)
                    counters.withLock { $0[key, default: Counter()].results.append(sum) }
                    recorder.add(call: nil, begunAt: begin)
                } catch {
                    if error.isIndeterminate { counters.withLock { $0[key, default: Counter()].inDoubt += 1 } }
                    recorder.add(call: error, begunAt: begin)
                }
                try? await Task.sleep(for: .milliseconds(pauseMilliseconds / 2))
            }
        }
    }

    /// Reads the counters, and says what is wrong with them.
    func complaints(_ client: ShardKVClient) async throws -> [String] {
        var complaints: [String] = []
        for (key, counter) in counters.withLock({ $0 }) {
            let sum = try await client.get(key, as: String.self).flatMap { Int($0) } ?? 0
            let done = counter.results.count
            if !(done...done + counter.inDoubt).contains(sum) {
                complaints.append("\(key) is \(sum) after \(done) increments, and \(counter.inDoubt) in doubt")
            }
            if Set(counter.results).count < done { complaints.append("two increments of \(key) returned the same sum") }
        }
        return complaints
    }
}
