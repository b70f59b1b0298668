import Glibc
import Synchronization

/// How many keys of each Redis database a store has: its live records `{dbN}:KEY` or `{dbN.SLOT}:KEY`. A database's
/// other records, such as scripts and messages, do not count.
///
/// The struct is an unmanaged reference. Its counters are atomic, because all stripes of a store share them.
struct DatabaseCounts {
    private static var databaseCount: Int { 16 }

    /// Two words for each database: its keys without a deadline, and those with one.
    private let words: UnsafeMutablePointer<Atomic<Int>>

    init() {
        guard let address = calloc(2 * Self.databaseCount, MemoryLayout<Int>.stride) else {
            preconditionFailure("no memory for the counters of a shard")
        }
        words = address.bindMemory(to: Atomic<Int>.self, capacity: 2 * Self.databaseCount)
    }

    func deallocate() { free(words) }

    subscript(database: Int) -> (keys: Int, expiring: Int) {
        let expiring = words[2 * database + 1].load(ordering: .relaxed)
        return (words[2 * database].load(ordering: .relaxed) + expiring, expiring)
    }

    /// Counts a live record if `amount` is 1, or subtracts it if `amount` is -1.
    @inline(__always)
    func add(_ amount: Int, key: UnsafeRawBufferPointer, expires: Bool) {
        guard key.count >= 6, key[0] == UInt8(ascii: "{"), let database = Self.database(of: key) else { return }
        words[2 * database + (expires ? 1 : 0)].wrappingAdd(amount, ordering: .relaxed)
    }

    /// Moves a live record that has gained or lost its deadline to the other counter.
    @inline(never)
    func move(key: UnsafeRawBufferPointer, expires: Bool) {
        add(-1, key: key, expires: !expires)
        add(1, key: key, expires: expires)
    }

    /// - Parameter key: has at least 6 bytes, and begins with a brace.
    private static func database(of key: UnsafeRawBufferPointer) -> Int? {
        func digit(at index: Int) -> UInt8 { key[index] &- UInt8(ascii: "0") }
        guard key[1] == UInt8(ascii: "d"), key[2] == UInt8(ascii: "b"), digit(at: 3) < 10 else { return nil }
        var database = Int(digit(at: 3))
        var index = 4
        if database == 1, digit(at: 4) < databaseCount - 10 {
            database = 10 + Int(digit(at: 4))
            index = 5
        }
        if key[index] == UInt8(ascii: ".") {
            repeat { index += 1 } while index < key.count && digit(at: index) < 10
        }
        let isKey = index + 1 < key.count && key[index] == UInt8(ascii: "}") && key[index + 1] == UInt8(ascii: ":")
        return isKey ? database : nil
    }
}
