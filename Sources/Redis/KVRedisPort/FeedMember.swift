internal import KVCore
internal import KVWire

/// One subscription's part in one feed. It gets the messages from a `FeedReader`, which it may share with others, and
/// keeps them until its connection can write.
final class FeedMember {
    let client: Client
    /// Nil once the member has left.
    var reader: FeedReader?
    /// Its place among the reader's members, or nil if it has not started.
    var index: Int?
    private var unread: MessageBatch? {
        didSet { client.subscriptionBytes += (unread?.heldBytes ?? 0) - (oldValue?.heldBytes ?? 0) }
    }

    init(of reader: FeedReader, _ client: Client) {
        self.reader = reader
        self.client = client
    }

    /// Whether the member has written all its messages, and so can take more.
    var isReady: Bool { unread == nil }

    /// Begins to deliver, unless it has already.
    func start() { if index == nil { reader?.start(with: self) } }

    func take(_ batch: MessageBatch) {
        assert(isReady, "a member that is behind has another reader")
        unread = batch
        client.unreadFeeds.append(self)
        client.wake()
    }

    /// Adds the messages to the client's replies. Nothing follows the last reply of a closing connection.
    func writeUnread() {
        guard !client.isClosing, let batch = unread.take() else { return }
        batch.write(to: client)
        reader?.resume()
    }

    /// Gets no further messages.
    func leave() { if let reader = reader.take(), index != nil { reader.remove(self) } }

    /// Leaves, and writes the messages that it already has.
    func finish() {
        leave()
        writeUnread()
    }

    /// Closes the connection. A RESP3 client gets no error, because it could mistake that for the reply to a command.
    func fail(_ error: ErrorReply) {
        finish()
        client.close(with: client.resp3 ? nil : error)
        client.wake()
    }
}

extension Client {
    /// Adds unread messages to the replies, until those have `limit` bytes or more.
    @inline(never)
    func writeUnreadFeeds(limit: Int) {
        while replies.count < limit, let feed = unreadFeeds.popFirst() { feed.writeUnread() }
        // A slice keeps the elements that it has dropped.
        if unreadFeeds.isEmpty { unreadFeeds = [] }
    }
}
