internal import KVHistory
internal import KVRedis
internal import KVSharding
internal import KVWire

/// A sliding window that one caller keeps twice: as a sorted set and as a list. The nodes have tiny pages, so both are
/// trees of several levels. The model knows their members exactly, because it moves on to new keys after any doubt.
struct CollectionModel {
    /// A transaction, and the members after it.
    struct Change {
        let request: RunRequest
        fileprivate let members: [String]
    }

    /// The moment since which the present keys are in use.
    private(set) var since: UInt64 = 0
    private var generation = 0
    private var members: [String] = []
    private var lastNumber = 0

    private var keys: (set: String, list: String) { ("window\(generation)", "log\(generation)") }

    /// Adds some members. Sometimes it first trims the window, or deletes it.
    mutating func nextChange(_ random: inout SeededRandom) -> Change {
        let numbers = lastNumber + 1...lastNumber + random.number(1...16)
        lastNumber = numbers.upperBound
        var (commands, kept) = ([[String]](), members)
        if members.count > random.number(5...30) {
            let count = random.number(1...members.count)
            kept.removeFirst(count)
            commands =
                random.chance(0.2)
                ? [["DEL", keys.set, keys.list]]
                : [["ZREMRANGEBYRANK", keys.set, "0", "\(count - 1)"], ["LTRIM", keys.list, "\(count)", "-1"]]
            if commands.count == 1 { kept = [] }
        }
        let added = numbers.map { "member \($0)" }
        commands.append(["ZADD", keys.set] + zip(numbers, added).flatMap { ["\($0)", $1] })
        commands.append(["RPUSH", keys.list] + added)
        var request = RunRequest(commands)
        request.atomic = true
        return Change(request: request, members: kept + added)
    }

    mutating func apply(_ change: Change) { members = change.members }

    /// Leaves the present keys behind.
    mutating func startAgain(at instant: UInt64) { (generation, members, since) = (generation + 1, [], instant) }

    /// Reads the list, and both trees of the sorted set.
    var read: RunRequest {
        let commands = [
            ["LRANGE", keys.list, "0", "-1"], ["ZRANGE", keys.set, "0", "-1"],
            ["ZSCAN", keys.set, "0", "COUNT", "1000"],
        ]
        var request = RunRequest(commands, readOnly: true)
        request.atomic = true
        return request
    }

    /// Describes what is wrong with the response to `read`. A sorted set is torn if its two trees disagree.
    func fault(in response: MutationResponse) -> (text: String, isTorn: Bool)? {
        var parts: [[String]] = []
        response.value.withUnsafeBytes { replies in
            var reader = ReplyReader(replies)
            while let reply = reader.skip() {
                var (elements, names) = (ReplyReader(reply), [String]())
                while let element = elements.next() {
                    if case .bulk(let text) = element, text.text.hasPrefix("member") { names.append(text.text) }
                }
                parts.append(names)
            }
        }
        guard parts.count == 3, parts[1].sorted() == parts[2].sorted() else {
            return ("a collection is torn: \(parts)", true)
        }
        return parts[0] == members && parts[1] == members
            ? nil : ("a collection has \(parts.prefix(2)), not \(members)", false)
    }

    /// Deletes all keys that have been in use.
    var deletion: RunRequest { RunRequest([["DEL"] + (0...generation).flatMap { ["window\($0)", "log\($0)"] }]) }
}
