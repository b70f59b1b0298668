import KVWire

extension GetStatusRequest: RelayedRequest { package mutating func address(to name: String) { node = name } }
extension GetTopRequest: RelayedRequest { package mutating func address(to name: String) { node = name } }
extension RecoverRequest: RelayedRequest { package mutating func address(to name: String) { recipient = name } }
