package import CKeyValueProto

/// Asks another node for a grant, which counts from the moment at which this is sent.
package struct HeartbeatRequest: RequestMessage, ConvertedMessage, Hashable {
    package typealias Response = HeartbeatResponse
    package static let method = Method.heartbeat

    package var node: String
    package var process: UInt64
    package var incarnation: UInt64
    /// The recipient's process, and the last of its changes of views that the sender has taken in.
    package var knownProcess: UInt64
    package var knownChange: UInt64
    /// The sender's wall clock, milliseconds since 1970.
    package var wallMilliseconds: UInt64

    package init(
        node: String,
        process: UInt64,
        incarnation: UInt64,
        knownProcess: UInt64,
        knownChange: UInt64,
        wallMilliseconds: UInt64
    ) {
        self.node = node
        self.process = process
        self.incarnation = incarnation
        self.knownProcess = knownProcess
        self.knownChange = knownChange
        self.wallMilliseconds = wallMilliseconds
    }

    static var unpackC: UnpackFunction<Kv__HeartbeatRequest> { kv__heartbeat_request__unpack }

    init(_ message: Kv__HeartbeatRequest) {
        self.init(
            node: String(cString: message.node),
            process: message.process,
            incarnation: message.incarnation,
            knownProcess: message.known_process,
            knownChange: message.known_change,
            wallMilliseconds: message.wall_ms
        )
    }

    func message(in builder: MessageBuilder) -> UnsafeMutablePointer<Kv__HeartbeatRequest> {
        let message = builder.make(kv__heartbeat_request__init)
        message.pointee.node = builder.text(node)
        message.pointee.process = process
        message.pointee.incarnation = incarnation
        message.pointee.known_process = knownProcess
        message.pointee.known_change = knownChange
        message.pointee.wall_ms = wallMilliseconds
        return message
    }
}

package struct HeartbeatResponse: ConvertedMessage, Hashable {
    /// An entry of the registry, as the answering node knows it.
    package struct ViewEntry: Sendable, Hashable {
        package var key: String
        package var value: [UInt8]
        package var revision: UInt64

        package init(key: String, value: [UInt8], revision: UInt64) {
            self.key = key
            self.value = value
            self.revision = revision
        }
    }

    package var process: UInt64
    package var incarnation: UInt64
    package var isGranted: Bool
    /// What the sender of the request may lack.
    package var views: [ViewEntry]
    /// The number of the last change among them.
    package var change: UInt64
    package var wallMilliseconds: UInt64
    /// The node has memory for more.
    package var hasRoom: Bool
    /// How long its disk has been behind its memory. 0 if there is no disk.
    package var unflushedMilliseconds: UInt64
    /// The process is about to end, and takes no shards over.
    package var isLeaving = false

    package init(
        process: UInt64,
        incarnation: UInt64,
        isGranted: Bool,
        views: [ViewEntry],
        change: UInt64,
        wallMilliseconds: UInt64,
        hasRoom: Bool,
        unflushedMilliseconds: UInt64 = 0
    ) {
        self.process = process
        self.incarnation = incarnation
        self.isGranted = isGranted
        self.views = views
        self.change = change
        self.wallMilliseconds = wallMilliseconds
        self.hasRoom = hasRoom
        self.unflushedMilliseconds = unflushedMilliseconds
    }

    static var unpackC: UnpackFunction<Kv__HeartbeatResponse> { kv__heartbeat_response__unpack }

    init(_ message: Kv__HeartbeatResponse) {
        self.init(
            process: message.process,
            incarnation: message.incarnation,
            isGranted: message.granted != 0,
            views: .init(message.views, count: message.n_views),
            change: message.change,
            wallMilliseconds: message.wall_ms,
            hasRoom: message.has_room != 0,
            unflushedMilliseconds: message.unflushed_ms
        )
        isLeaving = message.leaving != 0
    }

    func message(in builder: MessageBuilder) -> UnsafeMutablePointer<Kv__HeartbeatResponse> {
        let message = builder.make(kv__heartbeat_response__init)
        message.pointee.process = process
        message.pointee.incarnation = incarnation
        message.pointee.granted = isGranted ? 1 : 0
        (message.pointee.n_views, message.pointee.views) = builder.list(views) { $0.message(in: builder) }
        message.pointee.change = change
        message.pointee.wall_ms = wallMilliseconds
        message.pointee.has_room = hasRoom ? 1 : 0
        message.pointee.leaving = isLeaving ? 1 : 0
        message.pointee.unflushed_ms = unflushedMilliseconds
        return message
    }
}

extension HeartbeatResponse.ViewEntry {
    func message(in builder: MessageBuilder) -> UnsafeMutablePointer<Kv__RegistryEntry> {
        let message = builder.make(kv__registry_entry__init)
        message.pointee.key = builder.text(key)
        message.pointee.value = builder.bytes(value)
        message.pointee.revision = revision
        return message
    }
}

extension [HeartbeatResponse.ViewEntry] {
    /// The entries of an unpacked repeated field.
    package init(_ messages: UnsafeMutablePointer<UnsafeMutablePointer<Kv__RegistryEntry>?>?, count: Int) {
        self = UnsafeBufferPointer(start: messages, count: count).map { message in
            let entry = message!.pointee
            return Element(key: String(cString: entry.key), value: [UInt8](entry.value.view), revision: entry.revision)
        }
    }

    var maxEncodedBytes: Int { reduce(0) { $0 + 32 + $1.key.utf8.count + $1.value.count } }
}
