package import CKeyValueProto
internal import CProtobufC
package import KVWire

/// A Run (a batch of Redis commands) that the Redis port hands to the node in the same thread.
///
/// The node reads protobuf-c's struct directly. The request is packed only if the node forwards it, or keeps it for a
/// retry. If the node executes it at once, it answers with the Redis replies instead of an encoded `WriteResponse`.
package final class LocalRun {
    /// Marks a RESPONSE frame whose payload is Redis replies, and whose auxiliary field is the number of commands at
    /// the end that did not run. Such a frame never leaves the process.
    package static var repliesFlag: UInt8 { 0x80 }

    private let storage = UnsafeMutablePointer<Kv__RunRequest>.allocate(capacity: 1)
    /// The encoded request, or nothing until that is needed.
    package let packed: OutputBuffer
    /// The sizes of an atomic Run's transactions, followed by its commands.
    package let transactions: OutputBuffer

    /// - Parameter capacity: the initial size of each of its two buffers, in bytes.
    package init(capacity: Int) {
        packed = OutputBuffer(capacity: capacity)
        transactions = OutputBuffer(capacity: capacity)
    }

    deinit { storage.deallocate() }

    /// The request. It is valid until the next call of a function that changes it.
    package var message: Kv__RunRequest { storage.pointee }

    /// Begins a request without commands.
    package func begin(database: Int, partition: Int, resp3: Bool, readOnly: Bool) {
        kv__run_request__init(storage)
        storage.pointee.database = UInt32(database)
        storage.pointee.partition = UInt32(partition)
        storage.pointee.resp3 = resp3 ? 1 : 0
        storage.pointee.read_only = readOnly ? 1 : 0
    }

    /// Sets the commands without copying them. They must stay in place during the handler's call.
    package func borrow(_ commands: UnsafeRawBufferPointer) { storage.pointee.commands = .init(viewing: commands) }

    /// Copies the commands, and makes the Run atomic.
    package func copy(_ commands: [UInt8], transactionSizes: [UInt32]) {
        // With enough room, the commands do not move the sizes.
        _ = transactions.reserve(MemoryLayout<UInt32>.stride * transactionSizes.count + commands.count)
        makeAtomic(transactionSizes: transactionSizes)
        let start = transactions.count
        commands.withUnsafeBytes(transactions.append)
        borrow(UnsafeRawBufferPointer(start: transactions.base + start, count: commands.count))
    }

    /// - Parameter transactionSizes: empty if all commands are one transaction.
    package func makeAtomic(transactionSizes: [UInt32] = []) {
        transactionSizes.withUnsafeBytes(transactions.append)
        storage.pointee.atomic = 1
        storage.pointee.n_transaction_sizes = transactionSizes.count
        storage.pointee.transaction_sizes = transactions.base.assumingMemoryBound(to: UInt32.self)
    }

    /// Frees the memory of a request that has been answered.
    package func end() {
        packed.clear()
        transactions.clear()
    }

    fileprivate var encoded: UnsafeRawBufferPointer {
        if packed.count == 0 {
            let room = packed.reserve(storage.pointee.commands.len + 32 + 6 * storage.pointee.n_transaction_sizes)
            packed.commit(kv__run_request__pack(storage, room.assumingMemoryBound(to: UInt8.self)))
        }
        return packed.bytes
    }
}

/// The message of a request, which is valid only during the handler's call.
package struct RequestContent {
    /// The bytes that have come from a socket. They are empty for a `LocalRun`.
    package let received: UnsafeRawBufferPointer
    package let localRun: Unmanaged<LocalRun>?

    package init(_ payload: UnsafeRawBufferPointer) {
        received = payload
        localRun = nil
    }

    package init(_ run: LocalRun) {
        received = UnsafeRawBufferPointer(start: nil, count: 0)
        localRun = .passUnretained(run)
    }

    /// About the size of `payload`, without packing a `LocalRun`.
    @inline(__always)
    package var approximateBytes: Int {
        localRun?._withUnsafeGuaranteedRef { $0.message.commands.len } ?? received.count
    }

    /// The encoded request. The first use packs a `LocalRun`.
    @inline(__always)
    package var payload: UnsafeRawBufferPointer { localRun?._withUnsafeGuaranteedRef { $0.encoded } ?? received }
}
