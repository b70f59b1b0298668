internal import KVCore
internal import Synchronization

/// A client's or server's TLS files, and the context last loaded from them. A reload affects only new connections.
package final class TLSCredentials: Sendable {
    package enum Change: Sendable, Hashable {
        case none
        case loaded
        /// The files have changed and cannot be used. The previous context stays in use.
        case refused(TLSError)
    }

    private struct State {
        var context: TLSContext
        var loaded: [FileIdentity?]
        /// The files' identities at the last failed load. The files may have been only partly replaced at that time.
        var refused: [FileIdentity?]?
        var isReported = false
        /// Why other servers would refuse the loaded certificate.
        var refusal: TLSError?
    }

    private let files: TLSFiles
    private let role: TLSContext.Role
    private let node: String?
    private let state: Mutex<State>

    /// - Parameter node: the server's node name. If it is set, a reload never replaces a certificate that other servers
    ///   accept with one that they would refuse.
    package init(_ files: TLSFiles, role: TLSContext.Role, node: String? = nil) throws(TLSError) {
        self.node = node
        self.files = files
        self.role = role
        let identities = Self.identities(files)
        let context = try TLSContext(files, role: role)
        state = Mutex(State(context: context, loaded: identities, refusal: Self.refusal(of: files, as: node)))
    }

    /// The context to use for new connections.
    package var context: TLSContext { state.withLock { $0.context } }

    /// Why other servers would refuse the certificate. It is nil if they would accept it, or would have when it was
    /// loaded.
    package var refusal: TLSError? {
        state.withLock { state in
            // Check again, because the certificate may have become valid since it was loaded.
            if state.refusal != nil, Self.identities(files) == state.loaded {
                state.refusal = Self.refusal(of: files, as: node)
            }
            return state.refusal
        }
    }

    /// Reloads the files if they have changed. Call it about once a second. Unusable files are reported once, and only
    /// if they are unchanged at the next call, because certificate and key are not replaced atomically.
    /// - Parameter host: the address at which clients reach the server. A certificate that is valid for it is never
    ///   replaced with one that is not.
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
                // Repeat this check at every refresh, because a certificate may not be valid yet.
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

    /// Makes the next `refresh` read the files even if they seem unchanged, and report any error immediately.
    package func forgetFiles() {
        state.withLock { state in
            state.loaded = []
            state.refused = Self.identities(files)
            state.isReported = false
        }
    }

    /// Returns why other servers would reject these files, by running a handshake in memory with both roles. Without a
    /// CA, it trusts the certificate itself.
    private static func refusal(of files: TLSFiles, as node: String?) -> TLSError? {
        guard let node else { return nil }
        do throws(TLSError) {
            var trusted = files
            trusted.authorities = files.authorities ?? files.certificate
            let trusting = try TLSContext(trusted, role: .client)
            var server = TLSSession(try TLSContext(files, role: .server(needsCertificate: true)))
            var client = TLSSession(trusting, expectedName: node)
            let request = CipherBuffer()
            let answer = CipherBuffer()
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
