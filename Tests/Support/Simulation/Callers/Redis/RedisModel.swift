/// What a Redis database holds, in plain Swift collections.
struct RedisModel {
    /// The value of a key. Only one of the four kinds of content is in use.
    struct Value {
        var string: String?
        var list: [String] = []
        var fields: [String: String] = [:]
        /// The members of a sorted set, or those of a set with the score 1.
        var scores: [String: Double] = [:]
        var hasDeadline = false

        var exists: Bool { string != nil || !list.isEmpty || !fields.isEmpty || !scores.isEmpty }
        var ranking: [(key: String, value: Double)] { scores.sorted { ($0.value, $0.key) < ($1.value, $1.key) } }
    }

    private(set) var values: [String: Value] = [:]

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

    var isAllowedInMulti: Bool { !["KEYS", "DBSIZE", "SCRIPT"].contains(words[0]) }

    init(_ words: [String], _ apply: @escaping (inout RedisModel, _ reply: [String]) -> [String]) {
        self.words = words
        self.apply = apply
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
