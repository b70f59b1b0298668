package import KVWire

extension RunRequest {
    /// A Run for database 0. Each command is a list of words.
    package init(_ commands: [[String]], readOnly: Bool = false) {
        let text = commands.map { words in
            "*\(words.count)\r\n" + words.map { "$\($0.utf8.count)\r\n\($0)\r\n" }.joined()
        }
        self.init(commands: Array(text.joined().utf8), readOnly: readOnly)
    }
}

extension MutationResponse {
    /// The replies of a Run of GETs; nil stands for a key without a value. Traps on any other reply.
    package var bulkReplies: [[UInt8]?] {
        var (replies, rest) = ([[UInt8]?](), value[...])
        while let end = rest.firstIndex(of: UInt8(ascii: "\r")) {
            let length = Int(String(decoding: rest[..<end].dropFirst(), as: UTF8.self))!
            rest = rest[end...].dropFirst(2)
            replies.append(length < 0 ? nil : Array(rest.prefix(length)))
            if length >= 0 { rest = rest.dropFirst(length + 2) }
        }
        return replies
    }
}
