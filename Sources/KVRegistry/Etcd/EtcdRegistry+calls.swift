internal import NIOCore
internal import Synchronization

extension EtcdRegistry {
    private enum Reply {
        case answer(EtcdAnswer)
        /// No member will do it.
        case refused(RegistryError)
        /// This member did nothing; another one may.
        case unsent(String)
        /// It may have been done.
        case lost(String)
    }

    /// Asks one member after the other, from the one that answered last.
    ///
    /// - Parameter isRepeatable: it does no harm if two members do it.
    func call(_ path: String, _ body: String, isRepeatable: Bool) async throws(RegistryError) -> EtcdAnswer {
        var failures: [String] = []
        for _ in endpoints {
            let member = state.withLock(\.member)
            let reply = await ask(endpoints[member], path, body)
            if case .answer(let answer) = reply { return answer }
            if case .refused(let error) = reply { throw error }
            state.withLock { if $0.member == member { $0.member = (member + 1) % endpoints.count } }
            if case .unsent(let message) = reply { failures.append("\(endpoints[member]): \(message)") }
            if case .lost(let message) = reply {
                failures.append("\(endpoints[member]): \(message)")
                if !isRepeatable { throw Self.unavailable(failures, isInDoubt: true) }
            }
        }
        throw Self.unavailable(failures, isInDoubt: false)
    }

    private static func unavailable(_ failures: [String], isInDoubt: Bool) -> RegistryError {
        RegistryError(.unavailable, "etcd does not answer (\(failures.joined(separator: "; ")))", isInDoubt: isInDoubt)
    }

    private func ask(_ endpoint: EtcdAddress.Endpoint, _ path: String, _ body: String) async -> Reply {
        var content = ByteBuffer()
        let status: UInt
        do {
            let post = HTTPPost(endpoint: endpoint, tls: tls, path: path, body: body)
            status = try await post.send(timeout: TimeAmount(timeout)) { content.writeImmutableBuffer($0) }
        } catch {
            switch error {
            case .unreachable(let message): return .unsent(message)
            case .lost(let message): return .lost(message)
            }
        }
        guard let answer = EtcdAnswer.decoding(content.readableBytesView) else {
            // A proxy in front of etcd returns these status codes.
            if status >= 500 { return .lost("HTTP status \(status)") }
            return .refused(
                RegistryError(
                    .unusable,
                    "\(endpoint) is not etcd 3.4 or later: it answers \(path) with HTTP status \(status)"
                )
            )
        }
        if status == 200 { return .answer(answer) }
        let message = answer.message ?? "HTTP status \(status)"
        // The codes of gRPC.
        switch answer.code {
        case 8: return .refused(RegistryError(.unavailable, "etcd at \(endpoint) has no room: \(message)"))
        case 3, 7, 9, 11, 12, 16: return .refused(RegistryError(.unusable, "etcd at \(endpoint) refuses: \(message)"))
        default: return .lost(message)
        }
    }

    var wentBack: RegistryError {
        RegistryError(
            .wentBack,
            "\(location) was restored from a backup, and has lost later writes; \(RegistryError.howToRepair)"
        )
    }
}
