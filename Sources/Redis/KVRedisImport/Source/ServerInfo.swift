/// A server's reply to INFO.
struct ServerInfo {
    struct KeyCount {
        var all = 0
        var expiring = 0
    }

    private var fields: [String: String] = [:]

    init(_ replies: Reply...) { self.init(replies) }

    init(_ replies: [Reply]) {
        for line in replies.flatMap({ $0.bytes.split(separator: UInt8(ascii: "\n")) }) {
            guard let colon = line.firstIndex(of: UInt8(ascii: ":")) else { continue }
            let value = line[(colon + 1)...].dropLast(line.last == UInt8(ascii: "\r") ? 1 : 0)
            fields[String(decoding: line[..<colon], as: UTF8.self)] = String(decoding: value, as: UTF8.self)
        }
    }

    subscript(name: String) -> String { fields[name] ?? "" }

    func number(_ name: String) -> Int { Int(self[name]) ?? 0 }

    /// Identifies the process.
    var runID: String { self["run_id"] }
    var majorVersion: Int { Int(self["redis_version"].prefix { $0 != "." }) ?? 0 }
    var isPrimary: Bool { self["role"] == "master" }
    var isSentinel: Bool { mode == "sentinel" }
    var isClusterNode: Bool { mode == "cluster" }
    private var mode: String { fields["server_mode"] ?? self["redis_mode"] }

    /// Identifies the replication stream.
    var stream: String { self["master_replid"] }
    /// The length of the stream, in bytes.
    var offset: Int { number("master_repl_offset") }
    /// The stream that a promoted replica has followed, and how many bytes of it the replica got.
    var formerStream: (id: String, offset: Int)? {
        number("second_repl_offset") > 0 ? (self["master_replid2"], number("second_repl_offset") - 1) : nil
    }

    /// The connected replicas, with the seconds since each has last answered.
    var replicas: [(endpoint: Endpoint, silence: Int)] {
        (0..<max(0, number("connected_slaves"))).compactMap { index in
            let parts = parts(of: "slave\(index)")
            return Endpoint(parts["ip"], parts["port"]).map { ($0, Int(parts["lag"] ?? "") ?? 0) }
        }
    }

    /// By database, for those that have keys.
    var keyCounts: [Int: KeyCount] {
        var counts: [Int: KeyCount] = [:]
        for name in fields.keys where name.hasPrefix("db") {
            guard let database = Int(name.dropFirst(2)) else { continue }
            counts[database] = KeyCount(all: number("keys", of: name), expiring: number("expires", of: name))
        }
        return counts
    }

    /// Whether the server evicts keys when its memory is full.
    var mayEvict: Bool { number("maxmemory") > 0 && self["maxmemory_policy"] != "noeviction" }

    /// How many more bytes the server can allocate before it evicts keys, or `Int.max` if it never does.
    var headroom: Int {
        mayEvict ? number("maxmemory") - number("used_memory") + number("mem_not_counted_for_evict") : .max
    }

    /// Returns an explanation that follows the server's name, if allocating `bytes` more could make it evict keys.
    func evictionRisk(ofUsing bytes: Int, to purpose: String) -> String? {
        // The margin covers connections, and the server's own small allocations.
        let needed = bytes + (1 << 20)
        guard headroom < needed else { return nil }
        return "could evict keys, because it has \(max(0, headroom) >> 20) MiB free and needs "
            + "\((needed - 1) >> 20 + 1) MiB to \(purpose)"
    }

    func hasFieldTTLs(in database: Int) -> Bool {
        ["subexpiry", "keys_with_volatile_items"].contains { number($0, of: "db\(database)") > 0 }
    }

    /// The commands that were executed, in lowercase. A subcommand follows its command after `|`.
    var usedCommands: [String] {
        fields.keys.filter { $0.hasPrefix("cmdstat_") }.map { String($0.trimmingPrefix("cmdstat_")) }
            .filter { calls(of: $0) > 0 }
    }

    func calls(of command: String) -> Int { number("calls", of: "cmdstat_\(command)") }

    private func number(_ part: String, of name: String) -> Int { Int(parts(of: name)[part] ?? "") ?? 0 }

    /// Splits a value of the form `a=1,b=2`.
    private func parts(of name: String) -> [String: String] {
        let pairs = self[name].split(separator: ",").map { $0.split(separator: "=") }.filter { $0.count == 2 }
        return Dictionary(pairs.map { (String($0[0]), String($0[1])) }) { first, _ in first }
    }
}
