internal import KVHistory
internal import KVShardMap
internal import ShardKV

/// Makes one call after the other.
struct Caller {
    let store: RecordingStore
    let contents: Contents
    var keyPrefix = ""
    var random: SeededRandom
    private var lastValue = 0

    init(_ store: RecordingStore, _ contents: Contents, _ random: SeededRandom) {
        self.store = store
        self.contents = contents
        self.random = random
    }

    /// - Parameter pause: the longest between two calls, in milliseconds.
    mutating func call(pause: Int) async {
        while store.recorder.isLoaded {
            let begin = store.recorder.now
            do throws(ShardKVError) {
                try await call()
                store.recorder.add(call: nil, begunAt: begin)
            } catch { store.recorder.add(call: error, begunAt: begin) }
            try? await Task.sleep(for: .milliseconds(random.number(0...pause)))
        }
    }

    private mutating func call() async throws(ShardKVError) {
        // Some Sets go to a new key, which only the final checks read. No later write can hide their loss.
        if random.chance(0.1) {
            let value = value()
            try await store.set("once.\(store.caller).\(lastValue)", value)
            return
        }
        let number = contents.key(&random)
        // One key in four is a number that callers add to.
        if number % 4 == 3 { return try await count("number\(number)") }
        let key = "\(keyPrefix)key\(number)"
        switch random.number(1...100) {
        case 1...45: _ = try await store.get(key)
        case 46...65: try await store.set(key, value())
        case 66...70: try await store.set(key, value(), ttl: .milliseconds(random.number(20...3000)))
        case 71...78: try await store.delete(key)
        case 79...86: _ = try await store.setIfAbsent(key, value())
        case 87...90:
            guard let entry = try await store.getEntry(key) else { return }
            _ = try await store.delete(key, ifVersion: entry.version)
        default:
            guard let present = try await store.get(key) else { return }
            _ = try await store.compareAndSet(key, expected: present, new: value())
        }
    }

    /// The amounts are so different that no two sums are equal: the checker tells writes by their values.
    private mutating func count(_ key: String) async throws(ShardKVError) {
        switch random.number(1...10) {
        case 1...5: _ = try await store.get(key)
        case 6: try await store.delete(key)
        default:
            let entry = try await store.getEntry(key)
            let sum = (entry.flatMap { String(bytes: $0.value) }.flatMap { Int($0) } ?? 0) + random.number(1...1 << 48)
            _ = try await store.set(
                key,
                "\(sum)",
                options: WriteOptions(if: entry.map { .version($0.version) } ?? .absent)
            )
        }
    }

    /// Returns a value that no other call writes.
    private mutating func value() -> [UInt8] {
        lastValue += 1
        return contents.value("\(store.caller).\(lastValue)", &random)
    }
}
