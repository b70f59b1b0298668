/// Turns the files that people write into text. They are UTF-8, with or without a byte order mark.
package enum TextFile {
    /// Reads a regular file. Every error message names the file.
    package static func read(_ path: String, maxBytes: Int = FileSnapshot.maxBytes) throws(ShardMapError) -> String {
        let content = try FileSnapshot(path: path, maxBytes: maxBytes).content
        do throws(ShardMapError) { return try decode(content) } catch { throw error.located(in: path) }
    }

    package static func decode(_ content: [UInt8]) throws(ShardMapError) -> String {
        if let text = text(of: droppingMark(from: content)) { return text }
        let lines = content.lazy.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
        let number = 1 + lines.prefix { text(of: $0) != nil }.count
        let cause = content.contains(0) ? "the file is UTF-16 or binary" : "the text is not UTF-8"
        throw ShardMapError(place: "line \(number)", message: "\(cause): save it as UTF-8")
    }

    /// Returns the beginning of a file without its byte order mark.
    package static func droppingMark(from content: [UInt8]) -> ArraySlice<UInt8> {
        content.starts(with: [0xef, 0xbb, 0xbf]) ? content[3...] : content[...]
    }

    /// UTF-16 without a mark can be valid UTF-8, but has NUL bytes.
    private static func text(of bytes: some Collection<UInt8>) -> String? {
        bytes.contains(0) ? nil : String(validating: bytes, as: UTF8.self)
    }
}
