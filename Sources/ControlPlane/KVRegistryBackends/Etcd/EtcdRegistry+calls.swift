internal import KVRegistry
internal import NIOCore
internal import Synchronization

extension EtcdRegistry {
    private enum Event: Sendable {
        case replied(member: Int, EtcdCall.Reply)
        case probed(member: Int, term: UInt64?)
        case tick
    }

    /// Sends a request until a member answers it. The request may be executed more than once.
    ///
    /// - Parameter timeout: how long to wait for one member's response. It defaults to the registry's timeout.
    /// - Parameter isBulk: whether the request or its answer may have many entries.
    /// - Returns: the answer, and whether another copy of the request may have been executed before.
    /// - Throws: an error with `isInDoubt` set if a member may have executed the request.
    func call(
        _ path: String,
        _ body: String,
        timeout: Duration? = nil,
        isBulk: Bool = false
    ) async throws(RegistryError) -> (answer: EtcdAnswer, wasRepeated: Bool) {
        var wasRepeated = false
        while true {
            do throws(RegistryError) {
                let result = try await callMembers(path, body, timeout: timeout ?? self.timeout, isBulk: isBulk)
                return (result.answer, result.wasRepeated || wasRepeated)
            } catch {
                guard error.isRetryable, let report = state.withLock(\.reportWait), !Task.isCancelled else {
                    throw error
                }
                wasRepeated = wasRepeated || error.isInDoubt
                report(error)
                try? await Task.sleep(for: .milliseconds(.random(in: 500...1500)))
            }
        }
    }

    /// Sends a request to etcd's members. `EtcdCall` decides when to hedge and retry, and this function does the I/O.
    private func callMembers(
        _ path: String,
        _ body: String,
        timeout: Duration,
        isBulk: Bool
    ) async throws(RegistryError) -> (answer: EtcdAnswer, wasRepeated: Bool) {
        let (events, sink) = AsyncStream.makeStream(of: Event.self)
        // The call returns with the first response. Requests to slower members finish in the background, and return
        // their connections to the pool. A request that is still waiting for a connection is not sent.
        let (first, term, hedgeTime) = state.withLock { ($0.member, $0.term, $0.hedgeTime) }
        let workTime = isBulk ? Self.bulkTime : .zero
        let ticks = Task {
            if isBulk { try? await Task.sleep(for: workTime) }
            while (try? await Task.sleep(for: hedgeTime)) != nil { sink.yield(.tick) }
        }
        defer { ticks.cancel() }
        @Sendable func ask(_ member: Int, _ path: String, _ body: String) async -> EtcdCall.Reply {
            let post = HTTPCall(endpoint: endpoints[member], tls: tls, path: path, body: body, pool: pools[member]) {
                !ticks.isCancelled
            }
            return await Self.reply(to: post, timeout: timeout)
        }
        var call = EtcdCall(endpoints: endpoints, first: first, term: term)
        let deadline = ContinuousClock.now + timeout
        var steps = call.tick(isLate: false)
        var sentAt: [Int: ContinuousClock.Instant] = [:]
        var iterator = events.makeAsyncIterator()
        while true {
            for step in steps {
                switch step {
                case .send(let member):
                    sentAt[member] = .now
                    Task { sink.yield(.replied(member: member, await ask(member, path, body))) }
                case .probe(let member):
                    // Use a serializable read, which reports the member's Raft term without involving the leader.
                    Task {
                        let reply = await ask(member, "/v3/kv/range", self.messages.localRead)
                        let term: UInt64? = if case .answer(let answer) = reply { answer.term } else { nil }
                        sink.yield(.probed(member: member, term: term))
                    }
                case .succeed(let member, let answer, let wasRepeated):
                    let listeners = state.withLock { state in
                        state.term = answer.term
                        state.noteAnswer(after: .now - sentAt[member]! - workTime)
                        return exchange(&state.member, with: member) == member ? [] : Array(state.listeners.values)
                    }
                    for listener in listeners { listener.yield() }
                    return (answer, wasRepeated)
                case .fail(let error, let isAway):
                    if isAway { state.withLock { $0.needsFullRead = true } }
                    throw error
                }
            }
            switch await iterator.next() {
            case .replied(let member, let reply): steps = call.replied(member, reply)
            case .probed(let member, let term): steps = call.probed(member, term: term)
            case .tick: steps = call.tick(isLate: ContinuousClock.now >= deadline)
            case nil: throw RegistryError(.unavailable, "the call was cancelled", isInDoubt: true)
            }
        }
    }

    static func reply(to post: HTTPCall, timeout: Duration) async -> EtcdCall.Reply {
        let endpoint = post.endpoint
        let path = post.path
        var content = ByteBuffer()
        let status: UInt
        do {
            status = try await post.send(timeout: TimeAmount(timeout)) {
                content.writeImmutableBuffer($0)
                return true
            }
        } catch {
            switch error {
            case .unreachable(let message): return .unsent(message)
            case .lost(let message): return .lost(message)
            case .timedOut(let message): return .unanswered(message)
            }
        }
        return EtcdCall.Reply(status: status, body: Array(content.readableBytesView), from: endpoint, path: path)
    }

    var wentBack: RegistryError {
        RegistryError(
            .wentBack,
            "\(location) has lost writes: it was emptied, or restored from a backup; \(RegistryError.howToRepair)"
        )
    }
}
