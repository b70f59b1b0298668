internal import KVRedisCommands
internal import KVWire

/// The messages of one answer of a feed. They are encoded once for each protocol version, for all subscribers.
final class MessageBatch {
    private let topic: Topic
    private let messages: [Topic.Message]
    private let maxEncodedBytes: Int
    private lazy var inResp2 = encode(resp3: false)
    private lazy var inResp3 = encode(resp3: true)

    init(_ messages: [Topic.Message], of topic: Topic) {
        self.topic = topic
        self.messages = messages
        let overheadBytes = 96 + (topic.name.isPattern ? topic.name.text.count : 0)
        maxEncodedBytes = messages.reduce(0) { $0 + overheadBytes + $1.channel.count + $1.text.count }
    }

    /// An estimate of the memory of the messages and of their encoding.
    var heldBytes: Int { 2 * maxEncodedBytes }

    func write(to client: Client) { client.replies.append((client.resp3 ? inResp3 : inResp2).bytes) }

    private func encode(resp3: Bool) -> OutputBuffer {
        let buffer = OutputBuffer(capacity: maxEncodedBytes)
        let writer = ReplyWriter(buffer, resp3: resp3)
        for message in messages { topic.write(message, to: writer) }
        return buffer
    }
}
