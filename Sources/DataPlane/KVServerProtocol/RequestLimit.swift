import Synchronization

/// The largest payload that a server accepts from a client, in bytes. All connections share it, and it may change while
/// they are open.
package final class RequestLimit: Sendable {
    private let storage: Atomic<Int>

    package init(bytes: Int) { storage = Atomic(bytes) }

    package var bytes: Int {
        get { storage.load(ordering: .relaxed) }
        set { storage.store(newValue, ordering: .relaxed) }
    }
}
