internal import CKeyValueProto

/// The replicas of a shard. Of two views of a shard, the one with the greater number is valid.
package struct View: ConvertedMessage, Hashable {
    package struct Member: Sendable, Hashable {
        package var node: String
        package var address: String
        package var port: UInt16
        package var incarnation: UInt64

        package init(node: String, address: String, port: UInt16, incarnation: UInt64 = 0) {
            self.node = node
            self.address = address
            self.port = port
            self.incarnation = incarnation
        }
    }

    /// What a request names in place of a view's number.
    package enum Number {
        /// The request was not routed by a view. Any node of the shard answers or forwards it.
        package static let none: UInt64 = 0
        /// The sender does not know the view and asks to be told. No view has this number.
        package static let unknown: UInt64 = 1
        /// The least that a view has.
        package static let first: UInt64 = 2
    }

    package var shard: Int
    /// 0 = there is no view yet: the members are those that the shard map wants.
    package var number: UInt64
    /// Written and read; the first one is the primary, to which writes go.
    package var members: [Member]
    /// Written, not read yet.
    package var joining: [Member]

    package init(shard: Int, number: UInt64, members: [Member], joining: [Member] = []) {
        self.shard = shard
        self.number = number
        self.members = members
        self.joining = joining
    }

    static var unpackC: UnpackFunction<Kv__View> { kv__view__unpack }

    init(_ message: Kv__View) {
        shard = Int(message.shard)
        number = message.epoch
        members = (0..<message.n_members).map { Member(message.members[$0]!.pointee) }
        joining = (0..<message.n_joining).map { Member(message.joining[$0]!.pointee) }
    }

    func message(in builder: MessageBuilder) -> UnsafeMutablePointer<Kv__View> {
        let view = builder.make(kv__view__init)
        view.pointee.shard = Int32(truncatingIfNeeded: shard)
        view.pointee.epoch = number
        (view.pointee.n_members, view.pointee.members) = builder.list(members) { $0.message(in: builder) }
        (view.pointee.n_joining, view.pointee.joining) = builder.list(joining) { $0.message(in: builder) }
        return view
    }
}

extension View.Member {
    init(_ message: Kv__Member) {
        self.init(
            node: String(cString: message.node),
            address: String(cString: message.address),
            port: UInt16(truncatingIfNeeded: message.port),
            incarnation: message.incarnation
        )
    }

    func message(in builder: MessageBuilder) -> UnsafeMutablePointer<Kv__Member> {
        let message = builder.make(kv__member__init)
        message.pointee.node = builder.text(node)
        message.pointee.address = builder.text(address)
        message.pointee.port = UInt32(port)
        message.pointee.incarnation = incarnation
        return message
    }
}

/// Asks a server for the newest view of a shard that it knows.
package struct GetViewRequest: RequestMessage, ConvertedMessage, Hashable {
    package typealias Response = View
    package static let method = Method.getView

    package var shard: Int

    package init(shard: Int) { self.shard = shard }

    static var unpackC: UnpackFunction<Kv__GetViewRequest> { kv__get_view_request__unpack }
    init(_ message: Kv__GetViewRequest) { self.init(shard: Int(message.shard)) }
    func message(in builder: MessageBuilder) -> UnsafeMutablePointer<Kv__GetViewRequest> {
        let message = builder.make(kv__get_view_request__init)
        message.pointee.shard = Int32(truncatingIfNeeded: shard)
        return message
    }
}
