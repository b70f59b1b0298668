internal import Foundation
internal import KVWire

/// What became of some requests and of their servers.
struct FuzzTally: Sendable {
    /// By status.
    var answers: [String: Int] = [:]
    var endedConnections = 0
    /// By their port.
    var visitors: [String: Int] = [:]
    /// What must not happen.
    var faults: [String] = []
    /// In the second tenth of the time, and in the last.
    var memory: (early: FuzzMemory, late: FuzzMemory)?

    static func + (left: FuzzTally, right: FuzzTally) -> FuzzTally {
        var sum = left
        sum += right
        return sum
    }

    static func += (left: inout FuzzTally, right: FuzzTally) {
        left.answers.merge(right.answers, uniquingKeysWith: +)
        left.visitors.merge(right.visitors, uniquingKeysWith: +)
        left.endedConnections += right.endedConnections
        left.faults += right.faults
        left.memory = right.memory ?? left.memory
    }
}

struct FuzzReport {
    let seed: UInt64
    let seconds: Double
    let isSanitized: Bool
    let ofClients: FuzzTally
    let ofAll: FuzzTally
    let ofVisitors: FuzzTally

    private var tallies: [FuzzTally] { [ofClients, ofAll, ofVisitors] }
    private var answerCount: Int { tallies.flatMap(\.answers.values).reduce(0, +) }
    var faults: [String] { tallies.flatMap(\.faults) }

    private var command: String {
        "scripts/test.sh fuzz --seconds \(Int(seconds)) --seed \(seed)" + (isSanitized ? " --address-sanitizer" : "")
    }

    /// Markdown.
    var text: String {
        """
        # Fuzzing\(isSanitized ? " with AddressSanitizer" : "")

        `\(command)`, \(Date().formatted(.iso8601)).
        The fuzzer sends malformed requests to three clusters of three servers. The first cluster receives calls to the
        client methods. The second receives calls to all methods, and is recreated every minute. The third has TLS,
        tokens, disks and tight limits, and all of its ports receive connections ("visitors") that stall, send garbage
        and disconnect. Memory is a cluster's minimum during the second tenth and the last tenth of the run.

        | seeds | answers | violations |
        |---|---|---|
        | \(seed) | \(answerCount) | \(faults.count) |

        | | methods of clients | all methods | visitors |
        |---|---|---|---|
        \(row("answers") { "\($0.answers.values.reduce(0, +))" })
        \(row("by status") { Self.list($0.answers) })
        \(row("visitors") { Self.list($0.visitors) })
        \(row("connections that the servers ended") { "\($0.endedConnections)" })
        \(row("heap in use") { Self.memory(\.heap, of: $0) })
        \(row("resident memory" + (isSanitized ? ", not checked" : "")) { Self.memory(\.resident, of: $0) })
        \(row("faults") { Self.list($0.faults) })

        """
    }

    private func row(_ title: String, _ cell: (FuzzTally) -> String) -> String {
        "| \(title) | \(tallies.map(cell).joined(separator: " | ")) |"
    }

    private static func memory(_ bytes: (FuzzMemory) -> Int, of tally: FuzzTally) -> String {
        tally.memory.map { "\(bytes($0.early) >> 20) MiB, \(bytes($0.late) >> 20) MiB" } ?? ""
    }

    private static func list(_ answers: [String: Int]) -> String {
        answers.sorted { $0.value > $1.value }.map { "\($0.key) \($0.value)" }.joined(separator: ", ")
    }

    private static func list(_ faults: [String]) -> String {
        faults.isEmpty ? "none" : Set(faults).sorted().joined(separator: "; ")
    }
}
