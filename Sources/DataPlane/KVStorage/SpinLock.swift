import CLinux
import Glibc
public import Synchronization

/// A spin lock of four bytes, for critical sections far shorter than a system call. It lies beside the data that it
/// guards, so taking it also loads the data's cache line. It spins briefly and then yields, because the holder may have
/// been preempted.
@usableFromInline
struct SpinLock: ~Copyable {
    @usableFromInline let state: Atomic<UInt32>

    @inlinable
    init() { state = Atomic(0) }

    var isLocked: Bool { state.load(ordering: .relaxed) != 0 }

    @inlinable
    borrowing func lock() {
        if state.exchange(1, ordering: .acquiring) != 0 { wait() }
    }

    @inlinable
    borrowing func unlock() {
        state.store(0, ordering: .releasing)
    }

    @usableFromInline @inline(never)
    borrowing func wait() {
        var turns = 0
        repeat {
            // Spin on a plain load, so that waiting cores can share the cache line until the lock is free.
            while state.load(ordering: .relaxed) != 0 {
                turns += 1
                if turns < Self.turnsBeforeYielding { linux_spin_hint() } else { sched_yield() }
            }
        } while state.exchange(1, ordering: .acquiring) != 0
    }

    private static let turnsBeforeYielding = 64
}
