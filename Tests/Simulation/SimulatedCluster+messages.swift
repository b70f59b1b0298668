internal import KVClient
internal import KVCore
internal import KVHistory
internal import KVService
internal import KVSharding
package import KVWire

/// Messages between processes, and what the network does to them.
extension SimulatedCluster {
    /// Sends a request, and hands over the answer, or the error that a caller would see.
    package func send<Request: RequestMessage>(
        _ request: Request,
        from sender: String,
        as asker: SimulatedProcess? = nil,
        to name: String,
        timeoutMilliseconds: UInt64,
        _ done: @escaping (Result<Request.Response, RPCError>) -> Void
    ) {
        var isDone = false
        func finish(_ result: Result<Request.Response, RPCError>) {
            if isDone { return }
            isDone = true
            done(result)
        }
        func fail(_ reason: Reason, _ message: String) {
            transmit(Link(name, sender)) { finish(.failure(RPCError(.unavailable, message, reason: reason))) }
        }
        after(timeoutMilliseconds) {
            finish(.failure(RPCError(.deadlineExceeded, "no answer from \(name)", reason: .indeterminate)))
        }
        // A connection leads from one process to another one.
        let (asker, connected) = (asker ?? processes[sender], process(of: name, reachedFrom: sender))
        guard let connected, !network.refused.contains(Link(sender, name)) else {
            // A machine that is gone refuses nothing.
            if !darkMachines.contains(name) { fail(.refused, "\(name) refuses the connection") }
            return
        }
        // What comes twice is executed twice, but only the first answers: TCP repeats nothing, so that no error can
        // overtake the answer of what was executed. For the same reason only a client repeats its write: a copy could
        // succeed after the first was refused.
        var hasArrived = false
        transmit(Link(sender, name), mayRepeat: !(request is any MutationRequest)) { [self] in
            guard lives(connected) else {
                if !darkMachines.contains(name) { fail(.indeterminate, "the connection to \(name) is lost") }
                return
            }
            let isFirst = !hasArrived
            hasArrived = true
            let call = isFirst ? connected.begin { fail(.indeterminate, "the connection to \(name) is lost") } : 0
            connected.whenAwake { [self] in
                guard lives(connected) else { return }
                connected.answer(
                    request,
                    connection: (asker?.number ?? 0) << 32 | connected.number,
                    from: asker?.node.cluster ?? foreignCluster(of: sender),
                    timeoutMilliseconds: timeoutMilliseconds
                ) { [self] result in
                    guard isFirst else { return }
                    if case .success(let response) = result, let copy = response as? CopyResponse {
                        copiedRecords += copy.records.count
                    }
                    connected.end(call)
                    transmit(Link(name, sender)) { finish(result) }
                }
            }
        }
    }

    private func transmit(_ link: Link, mayRepeat: Bool = false, _ arrive: @escaping () -> Void) {
        if network.stops(arrive, on: link) || random.chance(network.conditions.lossProbability) { return }
        after(UInt64.random(in: network.delay(link), using: &random), arrive)
        if mayRepeat, random.chance(network.conditions.duplicationProbability) {
            after(UInt64.random(in: network.delay(link), using: &random), arrive)
        }
    }

    /// - Parameter holds: what is sent meanwhile arrives when the link is mended.
    package func cut(_ link: Link, holds: Bool) { network.cut(link, holds: holds) }

    package func mend(_ link: Link) {
        for message in network.mend(link) {
            after(UInt64.random(in: network.delay(link), using: &random), message)
        }
    }

    /// No link is cut or slow any more, and no message is lost.
    package func mendAll() {
        network.conditions.lossProbability = 0
        network.slow = [:]
        network.refused = []
        for link in network.cutLinks { mend(link) }
    }
}
