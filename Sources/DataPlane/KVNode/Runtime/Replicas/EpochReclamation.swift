import KVReplica
import Synchronization

/// Epoch-based reclamation: finds out when no thread uses a removed store any more, without reference counts.
///
/// Each thread has a counter that is odd while the thread is in a read section, where it may use any store in the shard
/// table. A removed store is unused once every section that was open at its removal has ended. An idle thread is in no
/// section, so it never delays reclamation.
final class EpochReclamation: Sendable {
    /// One thread's counter, in a cache line of its own.
    struct ReadSection: @unchecked Sendable {
        fileprivate let count: UnsafeMutablePointer<Atomic<UInt64>>

        /// Enters the read section. The ordering ensures that other threads see the counter before this one reads the
        /// table.
        func begin() { count.pointee.add(1, ordering: .sequentiallyConsistent) }
        /// Whether the thread is between `begin` and `end`. Only the owning thread may read this.
        var isInside: Bool { count.pointee.load(ordering: .relaxed) & 1 == 1 }
        /// Leaves the read section. A plain store suffices, because no other thread writes the counter.
        func end() {
            count.pointee.store(count.pointee.load(ordering: .relaxed) + 1, ordering: .releasing)
        }
    }

    /// A removed store, and the read sections that must end before it can be freed.
    private struct Retired {
        let store: ShardRecords
        var awaited: [(section: ReadSection, count: UInt64)]
    }

    private struct State {
        var sections: [ReadSection] = []
        var retired: [Retired] = []
    }

    private static let cacheLineBytes = 128
    private let state = Mutex(State())

    deinit {
        state.withLock { state in
            for section in state.sections {
                UnsafeMutableRawPointer(section.count).deallocate()
            }
        }
    }

    func makeReadSection() -> ReadSection {
        let memory = UnsafeMutableRawPointer.allocate(
            byteCount: Self.cacheLineBytes,
            alignment: Self.cacheLineBytes
        )
        let count = memory.bindMemory(to: Atomic<UInt64>.self, capacity: 1)
        count.initialize(to: Atomic(0))
        let section = ReadSection(count: count)
        state.withLock { $0.sections.append(section) }
        return section
    }

    /// Takes over a store that was removed from the shard table, and frees it once no thread can be using it.
    func retire(_ store: ShardRecords) {
        store.retire()
        state.withLock { state in
            let awaited = state.sections.compactMap { section in
                let count = section.count.pointee.load(ordering: .sequentiallyConsistent)
                return count & 1 == 1 ? (section, count) : nil
            }
            state.retired.append(Retired(store: store, awaited: awaited))
        }
    }

    /// Whether a retired store waits to be freed.
    var hasWork: Bool { state.withLock { !$0.retired.isEmpty } }

    /// Frees retired stores for about `budget` nanoseconds. Returns true if none is left.
    func release(budget: Int) -> Bool {
        let next: Retired? = state.withLock { state in
            for index in state.retired.indices {
                state.retired[index].awaited.removeAll { section, count in
                    section.count.pointee.load(ordering: .acquiring) != count
                }
            }
            let index = state.retired.firstIndex { $0.awaited.isEmpty }
            guard let index else { return nil }
            return state.retired.remove(at: index)
        }
        if let next, !next.store.release(budget: budget) {
            state.withLock { $0.retired.append(next) }
        }
        return state.withLock { $0.retired.isEmpty }
    }
}
