/// A history as a list, which can be edited and replayed. What it does not list does not happen, so it keeps its
/// meaning when the simulation learns new faults, callers and features.
///
/// Its text is a sequence of words, such as `seed=7 until=900 clocks crash:2@410 c1.1:17@455`.
package struct Trace: Hashable, Sendable {
    /// One fault, or one round of a caller. The seed, the name and the number decide what it does.
    package struct Step: Hashable, Sendable, CustomStringConvertible {
        /// A kind of fault, such as `crash`, or a caller, such as `lock.2`.
        package var name: String
        package var number: Int
        /// When it begins, in milliseconds from the begin of the faults, unless its caller is still busy then.
        package var time: UInt64

        package var isFault: Bool { !name.utf8.contains(UInt8(ascii: ".")) }
        package var label: String { "\(name):\(number)" }
        package var description: String { "\(label)@\(time)" }
    }

    /// A word that cannot be part of a trace.
    package struct Malformed: Error, CustomStringConvertible {
        let word: Substring

        package var description: String { "a trace cannot have the word '\(word)'" }
    }

    package var seed: UInt64 = 0
    package var plannedNodes: Int?
    /// Another number gives the same steps other delays of messages, flushes and timers.
    package var timing: UInt64 = 0
    /// The optional parts of the scenario. Each kind of fault is one too.
    package var features: Set<String> = []
    /// When all faults are mended, in milliseconds from their begin.
    package var end: UInt64 = 0
    package var steps: [Step] = []

    package var faults: [Step] { steps.filter(\.isFault) }
    package var calls: [Step] { steps.filter { !$0.isFault } }
    /// The features that no listed fault implies.
    package var otherFeatures: [String] { features.subtracting(faults.map(\.name)).sorted() }
}

extension Trace: CustomStringConvertible {
    /// Reads the text of a trace. If a setting is repeated, its last value counts.
    package init(_ text: String) throws(Malformed) {
        for word in text.split(whereSeparator: \.isWhitespace) {
            let parts = word.split(omittingEmptySubsequences: false) { $0 == "=" || $0 == ":" || $0 == "@" }
            let numbers = parts.dropFirst().compactMap { UInt64($0) }
            guard numbers.count == parts.count - 1 else { throw Malformed(word: word) }
            switch (String(parts[0]), numbers.count) {
            case ("seed", 1): seed = numbers[0]
            case ("nodes", 1): plannedNodes = Int(clamping: numbers[0])
            case ("timing", 1): timing = numbers[0]
            case ("until", 1): end = numbers[0]
            case (let name, 0): features.insert(name)
            case (let name, 2): steps.append(Step(name: name, number: Int(clamping: numbers[0]), time: numbers[1]))
            default: throw Malformed(word: word)
            }
        }
        features.formUnion(faults.map(\.name))
    }

    /// The text, in lines of at most 100 columns.
    package var lines: [String] {
        var words = ["seed=\(seed)"]
        if let plannedNodes { words.append("nodes=\(plannedNodes)") }
        if timing != 0 { words.append("timing=\(timing)") }
        words.append("until=\(end)")
        words += otherFeatures
        words += steps.map(\.description)
        return words.reduce(into: []) { (lines: inout [String], word) in
            guard let last = lines.last, last.count + word.count < 100 else { return lines.append(word) }
            lines[lines.count - 1] += " \(word)"
        }
    }

    package var description: String { lines.joined(separator: "\n") }
}
