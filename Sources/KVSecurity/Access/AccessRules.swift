internal import Synchronization

/// The list of who may do what, as all threads of a server know it. It can be replaced at any time.
package final class AccessRules: Sendable {
    private let list: Mutex<AccessList>
    private let changes = Atomic<UInt64>(0)
    private let refusals = Mutex<(count: Int, last: String)?>(nil)

    package init(_ list: AccessList) { self.list = Mutex(list) }

    /// Grows when the list changes.
    package var revision: UInt64 { changes.load(ordering: .acquiring) }

    package var current: AccessList { list.withLock { $0 } }

    package func replace(with list: AccessList) {
        self.list.withLock { $0 = list }
        changes.add(1, ordering: .releasing)
    }

    /// Keeps why a request was refused, for the server's log.
    package func noteRefusal(_ message: String) { refusals.withLock { $0 = (($0?.count ?? 0) + 1, message) } }

    /// The refusals since the last call; nil = none.
    package func takeRefusals() -> (count: Int, last: String)? { refusals.withLock { $0.take() } }
}
