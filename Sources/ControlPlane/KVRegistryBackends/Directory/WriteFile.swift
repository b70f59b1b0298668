internal import KVCore
internal import KVRegistry

/// The file name of a write: its revision, and a tag that distinguishes concurrent attempts at that revision.
struct WriteName: Hashable, Comparable, CustomStringConvertible {
    let revision: UInt64
    let mark: UInt32

    init(revision: UInt64) {
        self.revision = revision
        mark = .random(in: 1 ... .max)
    }

    init?(_ text: some StringProtocol) {
        let parts = text.split(separator: "-", omittingEmptySubsequences: false)
        guard parts.count == 2, let revision = UInt64(parts[0]), let mark = UInt32(parts[1], radix: 16) else {
            return nil
        }
        self.revision = revision
        self.mark = mark
    }

    var description: String { "\(revision)-\(String(mark, radix: 16))" }

    static func < (left: WriteName, right: WriteName) -> Bool {
        (left.revision, left.mark) < (right.revision, right.mark)
    }
}

/// One write to the registry, in a human-readable file format:
///
///     after 57-1f3a9c20
///     58 shard/12 {"number":4}
///     end 83f1c2aa
struct WriteFile {
    /// The write before this one; nil if this file holds all entries.
    var previous: WriteName?
    /// The written entries, by ascending revision.
    var entries: [RegistryEntry]

    init(previous: WriteName?, entries: [RegistryEntry]) {
        self.previous = previous
        self.entries = entries
    }

    var bytes: [UInt8] {
        var text = Array((previous.map { "after \($0)" } ?? "everything").utf8)
        text.reserveCapacity(entries.reduce(64) { $0 + $1.key.utf8.count + $1.value.count + 32 })
        text.append(newline)
        for entry in entries {
            text += "\(entry.revision) ".utf8
            PercentText.append(entry.key.utf8, escaping: space, to: &text)
            text.append(space)
            PercentText.append(entry.value, to: &text)
            text.append(newline)
        }
        return text + Self.end(of: text[...])
    }

    /// Returns nil if the file is truncated or corrupt, as after a power failure.
    init?(bytes: [UInt8]) {
        guard let last = bytes.dropLast().lastIndex(of: newline) else { return nil }
        let text = bytes[...last]
        guard bytes[(last + 1)...].elementsEqual(Self.end(of: text)) else { return nil }
        var lines = text.split(separator: newline)
        guard !lines.isEmpty else { return nil }
        let first = String(decoding: lines.removeFirst(), as: UTF8.self)
        if first != "everything" {
            guard first.hasPrefix("after "), let name = WriteName(first.dropFirst(6)) else { return nil }
            previous = name
        }
        entries = []
        entries.reserveCapacity(lines.count)
        for line in lines {
            let fields = line.split(separator: space, maxSplits: 2, omittingEmptySubsequences: false)
            guard fields.count == 3, let revision = UInt64(String(decoding: fields[0], as: UTF8.self)),
                let key = PercentText.bytes(of: fields[1]), let value = PercentText.bytes(of: fields[2])
            else { return nil }
            entries.append(RegistryEntry(key: String(decoding: key, as: UTF8.self), value: value, revision: revision))
        }
    }

    /// The last line, with a checksum.
    private static func end(of text: ArraySlice<UInt8>) -> [UInt8] {
        Array("end \(String(text.withUnsafeBytes(RoutingHash.fnv1), radix: 16))\n".utf8)
    }
}

private let newline = UInt8(ascii: "\n")
private let space = UInt8(ascii: " ")
