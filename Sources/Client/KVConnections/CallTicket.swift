internal import KVWire
internal import Synchronization

/// Resolves the race between a call's registration and its task's cancellation.
struct CallTicket: ~Copyable {
    private static let cancelled = UInt64.max
    private static let none = UInt64.max - 1

    /// The call's number once it is registered, or one of the sentinels `none` and `cancelled`.
    private let state = Atomic(none)

    var isCancelled: Bool { state.load(ordering: .acquiring) == Self.cancelled }

    /// Stores the call's number.
    /// - Returns: false if the task is cancelled already, so the caller must end the call.
    func register(_ number: UInt32) -> Bool {
        state.compareExchange(expected: Self.none, desired: UInt64(number), ordering: .acquiringAndReleasing).exchanged
    }

    /// Marks the task as cancelled.
    /// - Returns: the number of the call to end, or nil if the call is not registered yet.
    func cancel() -> UInt32? {
        UInt32(exactly: state.exchange(Self.cancelled, ordering: .acquiringAndReleasing))
    }
}
