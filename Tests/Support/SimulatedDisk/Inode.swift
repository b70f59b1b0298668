import KVShardMap

/// A file's contents: as they are read, and as a power cut would leave them.
struct Inode {
    private enum Change {
        case write([UInt8], position: Int)
        case resize(Int)
    }

    private(set) var bytes: [UInt8]
    /// What it takes on the disk.
    private(set) var room: Int
    private(set) var flushed: [UInt8]
    private var changes: [Change] = []

    /// What a disk writes as a whole.
    private static let sectorBytes = 512

    init(bytes: [UInt8] = []) {
        self.bytes = bytes
        flushed = bytes
        room = bytes.count
    }

    mutating func extend(to size: Int) {
        room = max(room, size)
        if size > bytes.count { resize(to: size) }
    }

    mutating func truncate(to size: Int) {
        room = min(room, size)
        resize(to: size)
    }

    private mutating func resize(to size: Int) {
        changes.append(.resize(size))
        Self.apply(.resize(size), to: &bytes)
    }

    mutating func write(_ new: [UInt8], at position: Int) {
        changes.append(.write(new, position: position))
        Self.apply(.write(new, position: position), to: &bytes)
        room = max(room, bytes.count)
    }

    mutating func flush() {
        for change in changes { Self.apply(change, to: &flushed) }
        changes = []
    }

    /// Flips a flushed bit, but none of the preallocated zeros at the end. Returns the position of its byte.
    mutating func flipBit(_ random: inout SeededRandom) -> Int? {
        guard let last = flushed.lastIndex(where: { $0 != 0 }) else { return nil }
        let (position, mask) = (Int.random(in: 0...last, using: &random), UInt8(1) << (random.next() % 8))
        flushed[position] ^= mask
        if position < bytes.count { bytes[position] ^= mask }
        return position
    }

    /// Any part of what was not flushed reaches the disk, the rest never will. It can still be read.
    mutating func failFlush(_ random: inout SeededRandom) {
        let changes = changes
        self.changes = []
        let keeps = [0, 0.5, 1].randomElement(using: &random)!
        for change in changes {
            switch change {
            case .resize: if Double.random(in: 0..<1, using: &random) < keeps { Self.apply(change, to: &flushed) }
            case .write(let bytes, let position):
                var start = 0
                while start < bytes.count {
                    let end = min(bytes.count, start + Self.sectorBytes - (position + start) % Self.sectorBytes)
                    if Double.random(in: 0..<1, using: &random) < keeps {
                        Self.apply(.write(Array(bytes[start..<end]), position: position + start), to: &flushed)
                    }
                    start = end
                }
            }
        }
    }

    mutating func cut(_ random: inout SeededRandom) {
        failFlush(&random)
        bytes = flushed
        room = bytes.count
    }

    private static func apply(_ change: Change, to bytes: inout [UInt8]) {
        switch change {
        case .resize(let size):
            if size < bytes.count { bytes.removeLast(bytes.count - size) }
            bytes += [UInt8](repeating: 0, count: size - bytes.count)
        case .write(let new, let position):
            let end = position + new.count
            if end > bytes.count { bytes += [UInt8](repeating: 0, count: end - bytes.count) }
            bytes.replaceSubrange(position..<end, with: new)
        }
    }
}

/// The names of files: as they are seen, and as a power cut would leave them.
struct NameTable {
    private enum Change {
        case set(String, Int)
        case rename(String, to: String, Int)
        case remove(String)
    }

    private(set) var files: [String: Int] = [:]
    private(set) var flushed: [String: Int] = [:]
    private var changes: [Change] = []

    mutating func create(_ name: String, _ inode: Int) { change(.set(name, inode)) }
    mutating func rename(_ name: String, to newName: String) { change(.rename(name, to: newName, files[name]!)) }
    mutating func remove(_ name: String) { change(.remove(name)) }

    mutating func flush() {
        flushed = files
        changes = []
    }

    /// Any of the changes since the last flush come through.
    mutating func cut(_ random: inout SeededRandom) {
        for change in changes where Bool.random(using: &random) { Self.apply(change, to: &flushed) }
        files = flushed
        changes = []
    }

    private mutating func change(_ change: Change) {
        changes.append(change)
        Self.apply(change, to: &files)
    }

    private static func apply(_ change: Change, to files: inout [String: Int]) {
        switch change {
        case .set(let name, let inode): files[name] = inode
        case .rename(let name, let newName, let inode):
            if files[name] == inode { files[name] = nil }
            files[newName] = inode
        case .remove(let name): files[name] = nil
        }
    }
}
