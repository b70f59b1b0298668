package import KVDiskLog
import KVShardMap
import Synchronization

/// A disk in memory that does what real ones do at their worst: a power cut keeps any part of what was not flushed, in
/// any order; a failed flush loses data for good, and the next one succeeds; writes fail half done; other files take
/// the room.
package final class SimulatedDisk: Disk {
    package struct Faults: Sendable {
        /// How many of the writes, flushes and changes of names fail, 0…1.
        package var failures = 0.0
        /// How many of the reads fail, 0…1.
        package var readFailures = 0.0
        /// How much room all files have together, in bytes.
        package var capacity = Int.max
        /// Whether `freeBytes` tells of the capacity. A quota is a limit that does not show there.
        package var showsCapacity = false
        /// The file that cannot be opened.
        package var forbidden: String?
        /// The bytes that cannot be read, by file.
        package var badSectors: [String: Range<Int>] = [:]

        package init() {}
    }

    struct State {
        var random: SeededRandom
        var faults = Faults()
        var inodes: [Int: Inode] = [:]
        var names = NameTable()
        var lastInode = 0
        /// So many more calls, then the power is cut.
        var callsUntilCut = Int.max
        var callCount = 0
        var writtenBytes = 0
        var hasFlippedBits = false
        var beforeFlush: (@Sendable () -> Void)?
    }

    private let state: Mutex<State>

    package init(seed: UInt64) {
        state = Mutex(State(random: SeededRandom(seed: seed)))
    }

    package convenience init(files: [String: [UInt8]]) {
        self.init(seed: 1)
        state.withLock { state in
            for (name, bytes) in files {
                let inode = state.create(name)
                state.inodes[inode] = Inode(bytes: bytes)
            }
            state.names.flush()
        }
    }

    package func setFaults(_ change: (inout Faults) -> Void) { state.withLock { change(&$0.faults) } }

    /// The power is cut at the call after so many more; none has an effect from then on.
    package func cutPower(after calls: Int) { state.withLock { $0.callsUntilCut = calls + 1 } }

    /// The next flush of a file calls `hook` first, without a lock of the disk.
    package func beforeNextFlush(_ hook: (@Sendable () -> Void)?) { state.withLock { $0.beforeFlush = hook } }

    func willFlush() { state.withLock { exchange(&$0.beforeFlush, with: nil) }?() }

    package var isPowered: Bool { state.withLock { $0.callsUntilCut > 0 } }

    /// How many calls there were.
    package var callCount: Int { state.withLock { $0.callCount } }

    /// How many bytes were written so far.
    package var writtenBytes: Int { state.withLock { $0.writtenBytes } }

    /// What the files take, in bytes.
    package var usedBytes: Int { state.withLock { $0.usedBytes } }

    package var freeBytes: Int? {
        state.withLock { $0.faults.showsCapacity ? max(0, $0.faults.capacity - $0.usedBytes) : nil }
    }

    /// The power is back, and what was not flushed has come through or not.
    package func restart() {
        state.withLock { state in
            state.names.cut(&state.random)
            let present = Set(state.names.files.values)
            state.inodes = state.inodes.filter { present.contains($0.key) }
            for key in state.inodes.keys.sorted() { state.inodes[key]!.cut(&state.random) }
            state.callsUntilCut = .max
        }
    }

    /// What a file holds, or nil if there is none.
    package func contents(of name: String) -> [UInt8]? {
        state.withLock { state in state.names.files[name].map { state.inodes[$0]!.bytes } }
    }

    /// Another content, as damage or time leave it.
    package func replace(_ name: String, with bytes: [UInt8]) {
        state.withLock { state in
            let inode = state.names.files[name] ?? state.create(name)
            state.names.flush()
            state.inodes[inode] = Inode(bytes: bytes)
        }
    }

    package func flipBit(_ bit: Int, of name: String) {
        guard var bytes = contents(of: name) else { return }
        bytes[bit / 8] ^= 1 << (bit % 8)
        replace(name, with: bytes)
    }

    /// Flips a bit of the data that has been flushed to some file.
    /// - Returns: its place, or nil if the disk has no such data.
    package func flipRandomBit() -> String? {
        state.withLock { state in
            // Most of a real disk's bytes are records.
            var files = state.names.files.sorted(by: <).shuffled(using: &state.random)
            if state.random.next() % 4 != 0 {
                files.removeAll { !$0.key.hasPrefix("log") && !$0.key.hasPrefix("checkpoint") }
            }
            for (name, inode) in files {
                guard let byte = state.inodes[inode]!.flipBit(&state.random) else { continue }
                state.hasFlippedBits = true
                return "byte \(byte) of \(name)"
            }
            return nil
        }
    }

    /// Whether `flipRandomBit` has damaged the disk.
    package var hasFlippedBits: Bool { state.withLock { $0.hasFlippedBits } }

    /// Another disk, with only what this one is sure to keep through a power cut.
    package func flushedCopy() -> SimulatedDisk {
        let copy = SimulatedDisk(files: flushedFiles)
        let isDamaged = hasFlippedBits
        copy.state.withLock { $0.hasFlippedBits = isDamaged }
        return copy
    }

    /// The contents that are sure to survive a power cut, by the names of their files.
    package var flushedFiles: [String: [UInt8]] {
        state.withLock { state in state.names.flushed.mapValues { state.inodes[$0]!.flushed } }
    }

    // MARK: Disk

    package func names() throws(DiskError) -> [String] {
        try call("list the files", canFail: false) { (state) throws(DiskError) in state.names.files.keys.sorted() }
    }

    package func open(_ name: String, room: Int?) throws(DiskError) -> any DiskFile {
        let inode = try call("open \(name)", canFail: room != nil) { (state) throws(DiskError) in
            if state.names.files[name] == nil && room == nil { throw DiskError("open \(name)", "no such file") }
            if state.faults.forbidden == name { throw DiskError("open \(name)", "permission denied") }
            let inode = state.names.files[name] ?? state.create(name)
            try state.makeRoom(room ?? 0, for: inode, name)
            return inode
        }
        return SimulatedFile(disk: self, name: name, inode: inode)
    }

    package func rename(_ name: String, to newName: String) throws(DiskError) {
        try call("rename \(name)") { (state) throws(DiskError) in
            if state.names.files[name] == nil { throw DiskError("rename \(name)", "no such file") }
            state.names.rename(name, to: newName)
        }
    }

    package func remove(_ name: String) throws(DiskError) {
        try call("remove \(name)") { (state) throws(DiskError) in state.names.remove(name) }
    }

    package func flushNames() throws(DiskError) {
        try call("flush the directory") { (state) throws(DiskError) in state.names.flush() }
    }

    /// One system call.
    func call<Result: Sendable>(
        _ action: @autoclosure () -> String,
        canFail: Bool = true,
        _ body: (inout State) throws(DiskError) -> Result
    ) throws(DiskError) -> Result {
        try state.withLock { (state) throws(DiskError) in
            state.callsUntilCut = max(0, state.callsUntilCut - 1)
            if state.callsUntilCut == 0 { throw DiskError(action(), "no power") }
            state.callCount += 1
            if canFail, state.fails() { throw DiskError(action(), "input/output error") }
            return try body(&state)
        }
    }
}

extension SimulatedDisk.State {
    var usedBytes: Int { names.files.values.reduce(0) { $0 + inodes[$1]!.room } }

    mutating func fails() -> Bool { faults.failures > 0 && Double.random(in: 0..<1, using: &random) < faults.failures }

    mutating func failsRead() -> Bool {
        faults.readFailures > 0 && Double.random(in: 0..<1, using: &random) < faults.readFailures
    }

    mutating func create(_ name: String) -> Int {
        lastInode += 1
        inodes[lastInode] = Inode()
        names.create(name, lastInode)
        return lastInode
    }

    mutating func makeRoom(_ bytes: Int, for inode: Int, _ name: String) throws(DiskError) {
        let missing = bytes - inodes[inode]!.room
        if missing <= 0 { return }
        if faults.capacity < Int.max, usedBytes + missing > faults.capacity {
            throw DiskError("make room for \(name)", "no space left", isFull: true)
        }
        inodes[inode]!.extend(to: bytes)
    }
}
