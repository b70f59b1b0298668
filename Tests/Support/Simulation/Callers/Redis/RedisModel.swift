/// What a Redis database holds, in plain Swift collections.
struct RedisModel {
    /// Deadlines that no history reaches.
    enum Deadline: Comparable {
        case inThreeYears, in2150
    }

    /// The value of a key. Only one of the four kinds of content is in use.
    struct Value {
        var string: String?
        var list: [String] = []
        var fields: [String: String] = [:]
        /// The members of a sorted set, or those of a set with the score 1.
        var scores: [String: Double] = [:]
        var deadline: Deadline?

        var exists: Bool { string != nil || !list.isEmpty || !fields.isEmpty || !scores.isEmpty }
        var ranking: [(key: String, value: Double)] { scores.sorted { ($0.value, $0.key) < ($1.value, $1.key) } }
    }

    private(set) var values: [String: Value] = [:]
    /// The database has no other keys.
    var isComplete = false
    /// The milliseconds since 1970, or nil if a node's clock has been wrong.
    var now: Int?
    /// The replies come from the Cluster port.
    var isAtClusterPort = false

    /// An empty collection is no value, and loses its deadline.
    subscript(key: String) -> Value {
        get { values[key] ?? Value() }
        set { values[key] = newValue.exists ? newValue : nil }
    }
}

/// A command, and what it means.
struct RedisStep {
    let words: [String]
    /// Applies the command to the model, and returns the `RedisReply.words` that must come. Where Redis may choose, as
    /// in the order of a set, it follows the given reply.
    let apply: (inout RedisModel, _ reply: [String]) -> [String]

    var isAllowedInMulti: Bool
    /// It exceeds a limit that Redis lacks, and so fails its whole transaction.
    var exceedsLimit = false

    init(_ words: [String], _ apply: @escaping (inout RedisModel, _ reply: [String]) -> [String]) {
        self.words = words
        self.apply = apply
        isAllowedInMulti = !["KEYS", "DBSIZE", "SCRIPT"].contains(words[0])
    }

    /// A command that changes nothing, and always has the same reply.
    static func constant(_ words: [String], _ reply: String) -> RedisStep { RedisStep(words) { _, _ in [reply] } }

    static func beyondLimit(_ words: [String]) -> RedisStep {
        var step = constant(words, "-LIMIT")
        step.exceedsLimit = true
        return step
    }

    /// The same command, which no transaction may have.
    var outsideMulti: RedisStep {
        var step = self
        step.isAllowedInMulti = false
        return step
    }

    /// A command of one key, which is its first argument.
    static func on(_ words: [String], _ apply: @escaping (inout RedisModel.Value) -> [String]) -> RedisStep {
        RedisStep(words) { model, _ in apply(&model[words[1]]) }
    }

    /// A command whose reply has groups of so many words, in any order.
    static func unordered(
        _ words: [String],
        groupSize: Int = 1,
        _ read: @escaping (RedisModel) -> [String]
    ) -> RedisStep {
        RedisStep(words) { model, reply in
            let expected = read(model)
            return groups(of: groupSize, in: reply).sorted() == groups(of: groupSize, in: expected).sorted()
                ? reply : expected
        }
    }

    static func groups(of size: Int, in words: [String]) -> [String] {
        stride(from: 0, to: words.count, by: size).map { words[$0...].prefix(size).joined(separator: "=") }
    }
}

extension Int {
    var asReply: [String] { [":\(self)"] }
}

extension Bool {
    var asReply: [String] { [self ? ":1" : ":0"] }
}

extension Double {
    /// As Redis prints a multiple of a half.
    var asWord: String { Int(exactly: self).map(String.init) ?? "\(self)" }
}

extension String {
    /// The words of a command that has no space within a word.
    var asCommand: [String] { split(separator: " ").map(String.init) }
}
