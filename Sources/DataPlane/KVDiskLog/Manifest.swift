import CLinux

/// The authoritative list of the files that hold a node's records. It is a text file that each change replaces as a
/// whole.
struct Manifest: Sendable {
    struct File: Sendable {
        var kind: SegmentKind
        var number: UInt64
        /// The file's random id, which must match `LogSegmentHeader.id`.
        var id: UInt64
        /// Records before this offset are skipped, because a checkpoint replaces them. Metadata notes there are still
        /// read.
        var start = LogSegmentHeader.size
        /// The length of the file's valid part, in bytes. It is nil for a file still being written, whose frames show
        /// the end.
        var end: Int?
        /// The preallocated size of a file that is still being written. The file is not truncated until the manifest
        /// has recorded its `end`.
        var room = 0
        /// Whether this log file began after dropped records. If so, the manifest on disk omits it until the checkpoint
        /// that covers those records is installed.
        var isProvisional = false

        var name: String { LogSegment.name(kind, number) }
    }

    var identity: LogIdentity
    /// The newest format that the directory may contain. A program without that format refuses the directory.
    var format = DataFormat.oldest
    /// The valid files in replay order: those of the checkpoint, then those of the log.
    var files: [File] = []
    /// The shards that have lost entries in a damaged or missing file, until a checkpoint replaces that file.
    var damagedShards = ShardMask.empty
    /// Whether the log was closed cleanly, and so holds every record that the process had in memory.
    var isClosed = false

    /// A counter that grows with each change. It identifies the newer of the manifest's two copies.
    var step = 0

    /// Two files with the same content, so that damage to one of them does no harm.
    static let names = ["manifest", "manifest.copy"]
    /// A larger copy is damaged. This size has room for the files of more than 10 TiB.
    static let maxBytes = 16 << 20

    init(identity: LogIdentity) {
        self.identity = identity
    }

    var text: String {
        var text = """
            shardkv data format \(format)
            cluster \(identity.cluster)
            node \(identity.node)
            step \(step) \(isClosed ? "closed" : "open") damaged \(damagedShards.text)

            """
        for file in files where !file.isProvisional {
            let end = file.end.map { "\($0)" } ?? "- of \(file.room)"
            text += "\(file.kind.name) \(file.number) id \(Self.hex(file.id)) from \(file.start) to \(end)\n"
        }
        return text + "crc32c \(Self.hex(Self.checksum(text)))\n"
    }

    /// Verifies a manifest's checksum, and returns its format number and body lines, or nil if it is damaged. The first
    /// and the last line have the same form in all formats.
    static func parts(of text: String) -> (format: Int, lines: [Substring])? {
        var lines = text.split(separator: "\n", omittingEmptySubsequences: false)
        guard lines.count > 2, lines.removeLast().isEmpty, let last = lines.popLast() else { return nil }
        let body = text.prefix(upTo: last.startIndex)
        guard last == "crc32c \(hex(checksum(body)))" else { return nil }
        let title = lines.removeFirst().split(separator: " ")
        guard title.count == 4, title.starts(with: ["shardkv", "data", "format"]), let format = Int(title[3]) else {
            return nil
        }
        return (format, lines)
    }

    /// Parses the body of a manifest. Returns nil if a line is malformed.
    init?(lines: [Substring]) {
        guard lines.count >= 3, lines[0].hasPrefix("cluster "), lines[1].hasPrefix("node ") else { return nil }
        identity = LogIdentity(cluster: String(lines[0].dropFirst(8)), node: String(lines[1].dropFirst(5)))
        let state = lines[2].split(separator: " ")
        guard state.count == 5, state[0] == "step", let step = Int(state[1]), let shards = ShardMask(text: state[4])
        else { return nil }
        self.step = step
        isClosed = state[2] == "closed"
        damagedShards = shards
        for line in lines[3...] {
            guard let file = File(line: line) else { return nil }
            files.append(file)
        }
    }

    /// Formats a number in hexadecimal, padded with zeros to the width of its type.
    private static func hex(_ number: some FixedWidthInteger) -> String {
        let digits = String(number, radix: 16)
        return String(repeating: "0", count: number.bitWidth / 4 - digits.count) + digits
    }

    private static func checksum(_ text: some StringProtocol) -> UInt32 {
        Array(text.utf8).withUnsafeBytes { linux_crc32c(0, $0.baseAddress, $0.count) }
    }
}

extension Manifest.File {
    fileprivate init?(line: Substring) {
        let words = line.split(separator: " ")
        guard words.count >= 8, let kind = [SegmentKind.checkpoint, .log].first(where: { $0.name == words[0] }),
            let number = UInt64(words[1]), let id = UInt64(words[3], radix: 16), let start = Int(words[5])
        else { return nil }
        self.init(kind: kind, number: number, id: id, start: start)
        if words.count == 8, let end = Int(words[7]) {
            self.end = end
        } else {
            guard words.count == 10, words[7] == "-", let room = Int(words[9]) else { return nil }
            self.room = room
        }
    }
}

extension Manifest {
    /// Reads the newest intact copy of the manifest. Returns nil if the directory is new.
    init?(_ disk: any Disk) throws(LogError) {
        var newest: Manifest?
        var readErrors: [String: DiskError] = [:]
        for name in Self.names {
            var text = ""
            do { text = try Self.text(of: name, on: disk) } catch { readErrors[name] = error }
            guard let parts = Self.parts(of: text) else { continue }
            guard DataFormat.supported.contains(parts.format) else { throw .otherFormat(parts.format) }
            guard var manifest = Manifest(lines: parts.lines) else { continue }
            manifest.format = parts.format
            if manifest.step > newest?.step ?? -1 { newest = manifest }
        }
        if newest == nil {
            let names: [String]
            do { names = try disk.names() } catch { throw .disk(error) }
            // A copy that could not be read may well be intact.
            for name in Self.names where names.contains(name) { if let error = readErrors[name] { throw .disk(error) } }
            if names.contains(where: { FileName($0)?.kind != nil || Self.names.contains($0) }) { throw .noManifest }
        }
        guard let newest else { return nil }
        self = newest
    }

    private static func text(of name: String, on disk: any Disk) throws(DiskError) -> String {
        var reason = "a sector is unreadable"
        do {
            var window = try FileWindow(disk.open(name, room: nil))
            let size = window.size
            if size > maxBytes { return "" }
            let text = window.bytes(at: 0, count: size).map { String(decoding: $0, as: UTF8.self) }
            if let text, !window.hasFailed(in: 0..<size) { return text }
            reason = window.outage?.reason ?? reason
        } catch { reason = error.reason }
        throw DiskError("read \(name)", "\(reason); nothing was changed: check the file and its disk, and try again")
    }
}

extension Manifest.File {
    /// Returns the header that the file is expected to begin with.
    func header(of identity: LogIdentity) -> LogSegmentHeader {
        LogSegmentHeader(kind: kind, number: number, id: id, identity: identity)
    }
}
