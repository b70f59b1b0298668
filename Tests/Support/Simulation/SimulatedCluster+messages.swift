internal import KVClient
internal import KVCore
internal import KVHistory
internal import KVMembership
internal import KVMetadata
internal import KVNode
internal import KVShardMap
package import KVWire

/// Messages between processes, and what the network does to them.
extension SimulatedCluster {
    /// Sends a request, and hands over the answer, or the error that a caller would see.
    package func send<Request: RequestMessage>(
        _ request: Request,
        from sender: String,
        as asker: SimulatedProcess? = nil,
        to name: String,
        isRouted: Bool = false,
        timeoutMilliseconds: UInt64,
        _ done: @escaping (Result<Request.Response, RPCError>) -> Void
    ) {
        let (request, timeoutMilliseconds) = limitingCopies(request, timeoutMilliseconds)
        let there = Network.Packet(link: Link(sender, name), request: request, isAnswer: false)
        let back = Network.Packet(link: Link(name, sender), request: request, isAnswer: true)
        let context = steps.current
        var isDone = false
        func finish(_ result: Result<Request.Response, RPCError>) {
            if isDone { return }
            isDone = true
            if case .failure(let error) = result, Self.writes.contains(Request.method) {
                log("\(Self.summary(of: request)) of \(sender) fails at \(name): \(error)")
            }
            steps.within(context) { done(result) }
        }
        func fail(_ reason: Reason, _ message: String) {
            transmit(back) { finish(.failure(RPCError(.unavailable, message, reason: reason))) }
        }
        after(timeoutMilliseconds) {
            if isDone { return }
            finish(.failure(RPCError(.deadlineExceeded, "no answer from \(name)", reason: .indeterminate)))
        }
        // A connection leads from one process to another one.
        let (asker, connected) = (asker ?? processes[sender], process(of: name, reachedFrom: sender))
        let token = sender == SimulatedToken.hostile.rawValue ? SimulatedToken.hostile : .application
        let isClientWrite = asker == nil && token == .application && Self.writes.contains(Request.method)
        if isClientWrite, let onClientWrite, let write = request as? any MutationRequest {
            steps.within(nil) { onClientWrite(write) }
        }
        // A call decides how its own request is read, so that other calls do not.
        let readingSeed = asker == nil ? context?.aside.random.next() : nil
        if readingSeed != nil { log("\(sender) sends \(Self.summary(of: request)) to \(name)") }
        guard let connected, !network.refused.contains(Link(sender, name)) else {
            checkers?.ledger.noteLoss(on: there.link)
            // A machine that is gone refuses nothing.
            if !darkMachines.contains(name) { fail(.refused, "\(name) refuses the connection") }
            return
        }
        if let asker, let failure = connections?.use(.init(for: request, from: asker, to: connected), now: now) {
            checkers?.ledger.noteLoss(on: there.link)
            return after(failure.at - now) { finish(.failure(failure.error)) }
        }
        // What comes twice is executed twice, but only the first answers: TCP repeats nothing, so that no error can
        // overtake the answer of what was executed. Only a write's caller repeats it, because a refusal of its only
        // copy means that it has not happened (S5).
        var hasArrived = false
        let connection = (asker?.number ?? number(ofClient: sender)) << 32 | connected.number
        let transit = Self.writes.contains(Request.method) ? checkers?.lateWrites.beginTransit(on: there.link) : nil
        let sentAt = connected.stopwatch
        transmit(there, mayRepeat: !Self.writes.contains(Request.method)) { [self] in
            guard lives(connected) else {
                if !darkMachines.contains(name) { fail(.indeterminate, "the connection to \(name) is lost") }
                return
            }
            // A process that dies may have sent an entry to only some of its followers.
            if Request.method == .appendEntries, checkers != nil, let asker, !lives(asker), noise[there].chance(0.5) {
                return
            }
            let isFirst = !hasArrived
            hasArrived = true
            let call = isFirst ? connected.begin { fail(.indeterminate, "the connection to \(name) is lost") } : 0
            if asker == nil, let requestCost { stall(connected, for: UInt64(noise["cost", name].number(requestCost))) }
            let arrivedAt = connected.stopwatch
            connected.whenAwake { [self, arrivalTime = now] in
                guard lives(connected) else { return }
                if Request.method == .appendEntries { onMoment?(.delivery, name) }
                let locks = token == .application ? checkers?.locks : nil
                let lock = locks?.noteArrival(of: request, at: connected, timeoutMilliseconds: timeoutMilliseconds)
                let index = readingSeed.map { Int($0 % UInt64(loopCount)) } ?? loop(for: asker)
                if let readingSeed { connected.loops[index].random = SeededRandom(seed: readingSeed) }
                if let transit {
                    checkers?.lateWrites.note(
                        request,
                        transit,
                        arrivedAt: arrivalTime,
                        wasConnected: connected.loops[index].hasAccepted(connection, before: sentAt),
                        isForwarded: asker != nil,
                        timeoutMilliseconds: timeoutMilliseconds
                    )
                }
                connected.answer(
                    request,
                    connection: connection,
                    from: asker?.node.cluster ?? foreignCluster(of: sender),
                    sender: sender,
                    token: token,
                    loop: index,
                    isRouted: isRouted,
                    // `LockOrderChecker` needs the moment at which a Lock is read.
                    delivery: checkers == nil || asker != nil ? .whole : lock == nil ? .pipelined : .split,
                    arrivedAt: arrivedAt,
                    timeoutMilliseconds: timeoutMilliseconds
                ) { [self] result in
                    guard isFirst else { return }
                    observe(request, result)
                    if isClientWrite { checkers?.memory?.noteAnswer(result) }
                    if let lock { locks?.noteAnswer(to: lock, result) }
                    if case .failure(let error) = result { checkers?.doubts.note(error, to: request) }
                    switch result {
                    case .success(let response) where Request.method == .get || Self.writes.contains(Request.method):
                        checkers?.note(response, to: request, by: connected)
                        onMoment?(.answer, name)
                        if isClientWrite, let write = request as? any MutationRequest {
                            onAnsweredWrite?(write, sender)
                        }
                    case .success(let response) where Request.method == .watch || Request.method == .scan:
                        checkers?.noteRecords(of: response)
                    case .success where Request.method == .appendEntries: checkers?.checkLeases()
                    case .failure(let error) where isClientWrite: checkers?.note(error, to: request)
                    default: break
                    }
                    connected.end(call)
                    transmit(back) { finish(result) }
                }
            }
        }
    }

    /// The event loop that reads a request. A server keeps its connection, and clients have many.
    func loop(for asker: SimulatedProcess?) -> Int {
        loopCount == 1 ? 0 : asker.map { Int($0.number) % loopCount } ?? random.number(0...loopCount - 1)
    }

    private static func summary<Request: RequestMessage>(of request: Request) -> String {
        let key = (request as? any MutationRequest)?.key ?? (request as? GetRequest)?.key
        return "\(Request.self)" + (key.map { " \(String(decoding: $0, as: UTF8.self))" } ?? "")
    }

    /// The request and its timeout, with the limits that are set for a page of a copy.
    private func limitingCopies<Request: RequestMessage>(_ request: Request, _ timeout: UInt64) -> (Request, UInt64) {
        guard var page = pageOfCopy(request) else { return (request, timeout) }
        page.maxPageBytes = maxCopyPageBytes ?? page.maxPageBytes
        if !hasSummaries {
            page.copy?.summarize = false
            page.copy?.known = []
        }
        return (page as! Request, copyTimeoutMilliseconds ?? timeout)
    }

    private func pageOfCopy<Request: RequestMessage>(_ request: Request) -> GetShardContentsRequest? {
        guard Request.method == .getShardContents, let page = request as? GetShardContentsRequest else { return nil }
        return page.copy == nil ? nil : page
    }

    private static let writes: [Method] = [.set, .delete, .replicate, .increment, .touch, .transact, .lock, .run]

    private func observe<Request: RequestMessage>(_ request: Request, _ result: Result<Request.Response, RPCError>) {
        switch result {
        case .success(let response):
            guard pageOfCopy(request) != nil else { return }
            copiedRecords += (response as! GetShardContentsResponse).values.count
        case .failure(let error):
            guard error.reason == .tooOld, let key = (request as? any MutationRequest)?.key else { return }
            let shard = self.shard(of: key)
            toldCutoffs[shard] = max(error.callCutoffMilliseconds, toldCutoffs[shard] ?? 0)
        }
    }

    /// Whether a process, or the one that it reaches on a node, has not heard a majority of correct clocks yet.
    func isBlind(_ asker: SimulatedProcess, or node: String) -> Bool {
        guard let clocks = checkers?.clocks else { return false }
        return clocks.isBlind(asker.number) || processes[node].map { clocks.isBlind($0.number) } == true
    }

    /// A page of a copy has arrived.
    func note(_ page: GetShardContentsResponse, after milliseconds: UInt64, isBlind: Bool) {
        let isHeldUp = milliseconds > 10 + 2 * network.conditions.delayMilliseconds.upperBound
        for value in page.values where value.ttlMillisecondsRemaining > 0 {
            if isHeldUp { lateValues[Contents.summary(of: value.value), default: 0] += milliseconds }
            if isBlind { checkers?.clocks.noteBlindCopy(of: Contents.summary(of: value.value)) }
        }
    }

    func transmit(_ packet: Network.Packet, mayRepeat: Bool = false, _ arrive: @escaping () -> Void) {
        if network.holds(packet) {
            checkers?.ledger.noteLoss(on: packet.link)
            return network.held.append((packet, arrive))
        }
        var random = noise[packet]
        defer { noise[packet] = random }
        if network.stops(arrive, on: packet.link) || random.chance(network.conditions.lossProbability) {
            checkers?.ledger.noteLoss(on: packet.link)
            return
        }
        if packet.method == .reportFlushes, network.reportLossProbability > 0,
            random.chance(network.reportLossProbability)
        {
            return
        }
        var delay = UInt64.random(in: network.delay(packet.link), using: &random)
        if network.retransmitting.contains(packet.link) {
            // The timeout doubles with each loss in a row.
            while delay < 2 * times.lease, random.chance(0.3) { delay += delay + times.lease / 5 }
        }
        if delay > times.lease / 2 { checkers?.ledger.noteLoss(on: packet.link, delay: delay) }
        if let pageMilliseconds, !packet.isAnswer {
            if pageOfCopy(packet.request) != nil {
                return after(delay + UInt64.random(in: pageMilliseconds, using: &random), arrive)
            }
            // A Gather shares the connection of the pages. It waits no longer than for a healthy node's stall.
            if packet.method == .gather { delay += UInt64.random(in: 0..<times.lease / 4, using: &random) }
        }
        after(network.arrival(of: packet, at: now + delay) - now, arrive)
        if mayRepeat, random.chance(network.conditions.duplicationProbability) {
            after(UInt64.random(in: network.delay(packet.link), using: &random), arrive)
        }
    }

    /// The messages that `network.holds` chose arrive now, in their order; later ones are chosen by `holds`.
    package func release(butHold holds: @escaping (Network.Packet) -> Bool = { _ in false }) {
        network.holds = holds
        // `holds` may be random, so it is asked only once. Otherwise a message could arrive and also stay.
        for message in exchange(&network.held, with: []) {
            if holds(message.packet) { network.held.append(message) } else { after(1, message.arrive) }
        }
    }

    /// - Parameter holds: what is sent meanwhile arrives when the link is mended.
    package func cut(_ link: Link, holds: Bool) {
        network.cut(link, holds: holds)
        checkers?.lateWrites.noteCut(of: link)
    }

    package func mend(_ link: Link) {
        checkers?.lateWrites.noteMending(of: link)
        for message in network.mend(link) {
            let delays = network.delay(link)
            after(network.conditions.reorders ? .random(in: delays, using: &noise[link.from, link.to]) : 0, message)
        }
    }

    /// No link is cut or slow any more, and no message is lost.
    package func mendAll() {
        (network.conditions.lossProbability, network.reportLossProbability) = (0, 0)
        network.slow = [:]
        connections?.heal()
        (network.refused, network.retransmitting) = ([], [])
        release()
        for link in network.cutLinks { mend(link) }
    }
}
