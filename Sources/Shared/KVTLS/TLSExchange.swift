internal import COpenSSL

/// The caller's buffers, from which OpenSSL reads ciphertext and to which it writes ciphertext during one call.
///
/// This replaces OpenSSL's memory BIO, whose buffer never shrinks, so that each connection would retain the memory of
/// its largest batch.
struct TLSExchange {
    var input = UnsafeRawBufferPointer(start: nil, count: 0)
    var output: Unmanaged<CipherBuffer>?
    /// The number of bytes that OpenSSL asked for when the input ran out.
    var missingBytes = 0

    /// Creates a BIO over the exchange, which must outlive it. Returns nil if memory is exhausted.
    static func makeBIO(_ exchange: UnsafeMutablePointer<TLSExchange>) -> OpaquePointer? {
        guard let bio = BIO_new(method.pointer) else { return nil }
        BIO_set_data(bio, exchange)
        return bio
    }

    private struct Method: @unchecked Sendable {
        let pointer: OpaquePointer
    }

    private static let method: Method = {
        guard let method = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "exchange") else {
            preconditionFailure("out of memory")
        }
        BIO_meth_set_read(method) { bio, target, count in
            let exchange = BIO_get_data(bio).assumingMemoryBound(to: TLSExchange.self)
            let available = min(Int(count), exchange.pointee.input.count)
            guard available > 0, let source = exchange.pointee.input.baseAddress, let target else {
                exchange.pointee.missingBytes = Int(count)
                BIO_set_flags(bio, BIO_FLAGS_READ | BIO_FLAGS_SHOULD_RETRY)
                return -1
            }
            BIO_clear_flags(bio, BIO_FLAGS_READ | BIO_FLAGS_SHOULD_RETRY)
            UnsafeMutableRawPointer(target).copyMemory(from: source, byteCount: available)
            exchange.pointee.input = UnsafeRawBufferPointer(rebasing: exchange.pointee.input[available...])
            return Int32(available)
        }
        BIO_meth_set_write(method) { bio, source, count in
            let exchange = BIO_get_data(bio).assumingMemoryBound(to: TLSExchange.self)
            exchange.pointee.output?._withUnsafeGuaranteedRef {
                $0.append(UnsafeRawBufferPointer(start: source, count: Int(count)))
            }
            return count
        }
        BIO_meth_set_ctrl(method) { _, command, _, _ in command == BIO_CTRL_FLUSH ? 1 : 0 }
        return Method(pointer: method)
    }()
}
