internal import KVCore
internal import Synchronization

/// One side's TLS files, and their last valid contents. New connections use those; open connections are not affected.
package final class TLSCredentials: Sendable {
    package enum Change: Sendable, Hashable {
        case none
        case loaded
        /// The files have changed and cannot be used; what was loaded before stays.
        case refused(TLSError)
    }

    private struct State {
        var context: TLSContext
        var loaded: [FileIdentity?]
        /// The last state of the files that could not be used; they may be in the middle of a change.
        var refused: [FileIdentity?]?
        var isReported = false
        /// Why other servers would refuse the loaded certificate.
        var refusal: TLSError?
    }

    private let files: TLSFiles
    private let role: TLSContext.Role
    private let node: String?
    private let state: Mutex<State>

    /// - Parameter node: a server's name. A certificate that other servers accept for it is then not replaced by one
    ///   that they would refuse.
    package init(_ files: TLSFiles, role: TLSContext.Role, node: String? = nil) throws(TLSError) {
        self.node = node
        self.files = files
        self.role = role
        let identities = Self.identities(files)
        let context = try TLSContext(files, role: role)
        state = Mutex(State(context: context, loaded: identities, refusal: Self.refusal(of: files, as: node)))
    }

    /// For new connections.
    package var context: TLSContext { state.withLock { $0.context } }

    /// Why other servers would refuse the certificate; nil = they would accept it, or would have when it was loaded.
    package var refusal: TLSError? {
        state.withLock { state in
            // It may have become valid since.
            if state.refusal != nil, Self.identities(files) == state.loaded {
                state.refusal = Self.refusal(of: files, as: node)
            }
            return state.refusal
        }
    }

    /// One look at the files; to be called about once a second. What cannot be used is reported once, at the second
    /// look that finds the files like that: certificate and key do not change in one moment.
    /// - Parameter host: where clients find the server. A certificate for it is not replaced by one that is not.
    package func refresh(host: String? = nil) -> Change {
        state.withLock { state in
            let identities = Self.identities(files)
            if identities == state.loaded {
                state.refused = nil
                return .none
            }
            do throws(TLSError) {
                let context = try TLSContext(files, role: role)
                if let host, state.context.isFor(host), !context.isFor(host) {
                    throw TLSError("clients would refuse the certificate: it is not for \(host)")
                }
                // Asked again at each look: a certificate may not be valid yet.
                let refusal = Self.refusal(of: files, as: node)
                if let refusal, state.refusal == nil { throw refusal }
                state.context = context
                state.refusal = refusal
                state.loaded = identities
                state.refused = nil
                return .loaded
            } catch {
                if identities == state.refused && state.isReported { return .none }
                state.isReported = identities == state.refused
                state.refused = identities
                return state.isReported ? .refused(error) : .none
            }
        }
    }

    /// The next `refresh` reads the files even if they seem unchanged, and reports a fault at once.
    package func forgetFiles() {
        state.withLock { state in
            state.loaded = []
            state.refused = Self.identities(files)
            state.isReported = false
        }
    }

    /// Tries a handshake with itself, in both roles. Without a CA, it trusts the certificate itself.
    private static func refusal(of files: TLSFiles, as node: String?) -> TLSError? {
        guard let node else { return nil }
        do throws(TLSError) {
            var trusted = files
            trusted.authorities = files.authorities ?? files.certificate
            let trusting = try TLSContext(trusted, role: .client)
            var server = TLSSession(try TLSContext(files, role: .server(needsCertificate: true)))
            var client = TLSSession(trusting, expectedName: node)
            let (request, answer) = (CipherBuffer(), CipherBuffer())
            let room = UnsafeMutableRawBufferPointer.allocate(byteCount: 1 << 20, alignment: 8)
            defer { room.deallocate() }
            try client.start(answer: request)
            _ = try server.decrypt(request.bytes, into: room, answer: answer)
            request.clear()
            _ = try client.decrypt(answer.bytes, into: room, answer: request)
            _ = try server.decrypt(request.bytes, into: room, answer: answer)
            return nil
        } catch { return TLSError("others would refuse \(node): \(error)") }
    }

    private static func identities(_ files: TLSFiles) -> [FileIdentity?] {
        [files.certificate, files.key, files.authorities].map { $0.flatMap { FileIdentity(path: $0) } }
    }
}
