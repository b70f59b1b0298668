import KVDiskLog

final class SimulatedFile: DiskFile {
    private let disk: SimulatedDisk
    private let name: String
    private let inode: Int

    init(disk: SimulatedDisk, name: String, inode: Int) {
        self.disk = disk
        self.name = name
        self.inode = inode
    }

    func size() throws(DiskError) -> Int {
        try disk.call("read \(name)", canFail: false) { (state) throws(DiskError) in state.inodes[inode]!.bytes.count }
    }

    func read(into buffer: UnsafeMutableRawBufferPointer, at position: Int) throws(DiskError) -> Int {
        let bytes = try disk.call("read \(name)", canFail: false) { (state) throws(DiskError) in
            if state.failsRead() || state.faults.badSectors[name]?.overlaps(position..<position + buffer.count) == true
            {
                throw DiskError("read \(name)", "input/output error")
            }
            return state.inodes[inode]!.bytes.dropFirst(position).prefix(buffer.count)
        }
        bytes.withUnsafeBytes { buffer.copyMemory(from: $0) }
        return bytes.count
    }

    func write(_ parts: [UnsafeRawBufferPointer], at position: Int) throws(DiskError) {
        let bytes = parts.flatMap { Array($0) }
        try disk.call("write \(name)", canFail: false) { (state) throws(DiskError) in
            if state.fails() {
                state.inodes[inode]!.write(Array(bytes.prefix(bytes.count / 2)), at: position)
                throw DiskError("write \(name)", "input/output error")
            }
            try state.makeRoom(position + bytes.count, for: inode, name)
            state.inodes[inode]!.write(bytes, at: position)
            state.writtenBytes += bytes.count
        }
    }

    func truncate(to size: Int) throws(DiskError) {
        try disk.call("truncate \(name)") { (state) throws(DiskError) in state.inodes[inode]!.truncate(to: size) }
    }

    func flush() throws(DiskError) {
        disk.willFlush()
        try disk.call("flush \(name)", canFail: false) { (state) throws(DiskError) in
            if state.fails() {
                state.inodes[inode]!.failFlush(&state.random)
                throw DiskError("flush \(name)", "input/output error")
            }
            state.inodes[inode]!.flush()
        }
    }
}
