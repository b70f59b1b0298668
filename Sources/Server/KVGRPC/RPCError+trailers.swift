internal import CGRPCProto
internal import KVCore
internal import KVWire

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

/// Converts an error of the native protocol (proto/PROTOCOL.md) into gRPC trailers.
extension RPCError {
    /// The size limit of the error message, in bytes. Clients accept only 8 KiB of headers, and two of the trailers
    /// contain the message.
    private static let longestMessage = 1000

    static let lateCall = RPCError(.deadlineExceeded, "the deadline passed before the call was executed")

    /// The gRPC trailers: the status code, the message, a `google.rpc.Status` with the reason, and the retry delay.
    var trailers: [(name: String, value: String)] {
        var trailers = [
            ("grpc-status", String(code.rawValue)),
            ("grpc-message", Self.percentEncoded(shortMessage)),
            ("grpc-status-details-bin", Data(details).base64EncodedString()),
        ]
        if reason == .indeterminate, code != .unavailable {
            // Forbid automatic retries, because the write could take effect twice. One with an id gets UNAVAILABLE.
            trailers.append(("grpc-retry-pushback-ms", "-1"))
        } else if retryAfterMilliseconds > 0 {
            trailers.append(("grpc-retry-pushback-ms", String(retryAfterMilliseconds)))
        }
        return trailers
    }

    /// All header fields of a call that fails before it has sent a message.
    var trailersOnlyResponse: [(name: String, value: String)] {
        [(":status", "200"), ("content-type", "application/grpc"), ("grpc-accept-encoding", "gzip")] + trailers
    }

    private var shortMessage: String {
        message.utf8.count <= Self.longestMessage
            ? message : String(decoding: message.utf8.prefix(Self.longestMessage), as: UTF8.self) + "…"
    }

    /// The encoded `google.rpc.Status`, with an `ErrorInfo` if there is a reason, a `RetryInfo` if there is a retry
    /// delay, the `RefusedStep` of a transaction, and a `kv.Error` with the times for replacing an expired call id.
    private var details: [UInt8] {
        let builder = MessageBuilder()
        var details: [(type: String, message: [UInt8])] = []
        if reason != .none {
            let info = builder.make(standard__error_info__init)
            info.pointee.reason = builder.text(reason.detail)
            info.pointee.domain = builder.text("shardkv")
            details.append(("google.rpc.ErrorInfo", builder.pack(info)))
        }
        if retryAfterMilliseconds > 0 {
            let delay = builder.make(standard__duration__init)
            delay.pointee.seconds = Int64(retryAfterMilliseconds / 1000)
            delay.pointee.nanos = Int32(retryAfterMilliseconds % 1000) * 1_000_000
            let info = builder.make(standard__retry_info__init)
            info.pointee.retry_delay = delay
            details.append(("google.rpc.RetryInfo", builder.pack(info)))
        }
        if let refusedStep { details.append(("kv.RefusedStep", refusedStep.encoded())) }
        if reason == .tooOld, code == .failedPrecondition {
            let times = ErrorDetails(
                serverTimeMilliseconds: serverTimeMilliseconds,
                callCutoffMilliseconds: callCutoffMilliseconds,
                refusedForMilliseconds: refusedForMilliseconds
            )
            details.append(("kv.Error", times.encoded()))
        }
        let status = builder.make(standard__status__init)
        status.pointee.code = Int32(code.rawValue)
        status.pointee.message = builder.text(shortMessage)
        (status.pointee.n_details, status.pointee.details) = builder.list(details) { detail in
            let any = builder.make(standard__any__init)
            any.pointee.type_url = builder.text("type.googleapis.com/\(detail.type)")
            any.pointee.value = builder.bytes(detail.message)
            return any
        }
        return builder.pack(status)
    }

    /// Percent-encodes `%` and all bytes that are not printable ASCII.
    private static func percentEncoded(_ text: String) -> String {
        let digits = Array("0123456789ABCDEF".utf8)
        var encoded: [UInt8] = []
        for byte in text.utf8 {
            if (0x20...0x7E).contains(byte) && byte != UInt8(ascii: "%") {
                encoded.append(byte)
            } else {
                encoded += [UInt8(ascii: "%"), digits[Int(byte >> 4)], digits[Int(byte & 15)]]
            }
        }
        return String(decoding: encoded, as: UTF8.self)
    }
}

extension Reason {
    /// The reason in upper snake case, as `ErrorInfo` requires: `notReady` becomes `NOT_READY`.
    fileprivate var detail: String {
        "\(self)".reduce(into: "") { name, letter in
            if letter.isUppercase { name += "_" }
            name += letter.uppercased()
        }
    }
}
