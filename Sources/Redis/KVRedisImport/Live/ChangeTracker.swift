import Dispatch
import KVOperations

/// The changes that a source has reported.
struct Changes {
    /// Client tracking does not say in which database a key has changed.
    var names: Set<Name> = []
    /// Whether any key may have changed: by a flush, by SWAPDB, or while nobody listened.
    var affectAll = false
}

/// Collects the invalidation messages of one server.
///
/// Unread messages count towards the server's `maxmemory`. The tracker therefore reads them in the background, even
/// while the import waits for the cluster or for another server. Its state is confined to `queue`.
final class ChangeTracker: @unchecked Sendable {
    private let queue: DispatchQueue
    private let timer: any DispatchSourceTimer
    private let listener: SourceServer
    private var changes = Changes()

    /// Tracks the keys with one of the prefixes, or all keys if there are none. Throws if the server refuses that.
    /// - Parameter listener: a connection that the caller no longer uses.
    init(_ listener: SourceServer, prefixes: [[UInt8]]) throws {
        // The server refuses prefixes that overlap.
        let shortest = Set(prefixes).filter { prefix in !prefixes.contains { $0 != prefix && prefix.starts(with: $0) } }
        do {
            let id = try listener.require(command("CLIENT", "ID")).integer ?? 0
            // In broadcast mode, the server keeps no table of tracked keys.
            try listener.require(
                command("CLIENT", "TRACKING", "ON", "REDIRECT", "\(id)", "BCAST")
                    + shortest.flatMap { command("PREFIX") + [$0] }
            )
            try listener.require(command("SUBSCRIBE", "__redis__:invalidate"))
        } catch let failure as CommandFailure {
            throw CommandFailure(
                "\(failure) (a live import needs the client tracking of Redis 6 or later: allow it, or stop the "
                    + "writers and import a dump file)"
            )
        }
        self.listener = listener
        queue = DispatchQueue(label: "change-tracker")
        timer = DispatchSource.makeTimerSource(queue: queue)
        // A failed connection stays closed, so `take` reports the failure.
        timer.setEventHandler { [weak self] in _ = try? self?.drain() }
        timer.schedule(deadline: .now(), repeating: .milliseconds(50))
        timer.resume()
    }

    deinit { timer.cancel() }

    /// Returns all changes that the server has acknowledged since the last call. Throws if some may be missing.
    func take() throws -> Changes {
        try queue.sync {
            try drain()
            return exchange(&changes, with: Changes())
        }
    }

    private func drain() throws {
        // The reply follows all earlier messages.
        var message = try listener.require(command("PING"))
        while message.elements.count == 3 {
            if case .array(let names) = message.elements[2] {
                for name in names { changes.names.insert(Name(bytes: name.bytes)) }
            } else {
                changes.affectAll = true
            }
            message = try listener.receive()
        }
        guard message.elements.first?.text == "pong" else {
            throw Interruption("\(listener.name): PING: \(message.error ?? "the subscription has ended")")
        }
    }
}
