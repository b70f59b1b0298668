internal import KVCore
internal import KVWire

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

/// How an error of proto/PROTOCOL.md looks to a gRPC client.
extension RPCError {
    /// What the message may have: clients take 8 KiB of header fields, and the details repeat it.
    private static let longestMessage = 1000

    /// The code, the message, `google.rpc.Status` with the reason, and when to try again.
    var trailers: [(name: String, value: String)] {
        var trailers = [
            ("grpc-status", String(code.rawValue)),
            ("grpc-message", Self.percentEncoded(shortMessage)),
            ("grpc-status-details-bin", Data(details).base64EncodedString()),
        ]
        if reason == .indeterminate {
            // A second attempt could take effect a second time.
            trailers.append(("grpc-retry-pushback-ms", "-1"))
        } else if retryAfterMilliseconds > 0 {
            trailers.append(("grpc-retry-pushback-ms", String(retryAfterMilliseconds)))
        }
        return trailers
    }

    private var shortMessage: String {
        message.utf8.count <= Self.longestMessage
            ? message : String(decoding: message.utf8.prefix(Self.longestMessage), as: UTF8.self) + "…"
    }

    /// `google.rpc.Status` with an `ErrorInfo` if there is a reason, and a `RetryInfo` if the server names a time.
    private var details: [UInt8] {
        var status: [UInt8] = []
        status.append(field: 1, UInt64(code.rawValue))
        status.append(field: 2, shortMessage.utf8)
        if reason != .none {
            var info: [UInt8] = []
            info.append(field: 1, reason.detail.utf8)
            info.append(field: 2, "shardkv".utf8)
            status.append(field: 3, Self.any("google.rpc.ErrorInfo", info))
        }
        if retryAfterMilliseconds > 0 {
            var delay: [UInt8] = []
            delay.append(field: 1, UInt64(retryAfterMilliseconds / 1000))
            delay.append(field: 2, UInt64(retryAfterMilliseconds % 1000) * 1_000_000)
            var info: [UInt8] = []
            info.append(field: 1, delay)
            status.append(field: 3, Self.any("google.rpc.RetryInfo", info))
        }
        return status
    }

    /// `google.protobuf.Any`.
    private static func any(_ type: String, _ message: [UInt8]) -> [UInt8] {
        var any: [UInt8] = []
        any.append(field: 1, "type.googleapis.com/\(type)".utf8)
        any.append(field: 2, message)
        return any
    }

    /// Printable ASCII but for `%` stays as it is.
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
    /// Its name in `ErrorInfo`, as that message wants it: `notReady` is `NOT_READY`.
    fileprivate var detail: String {
        "\(self)".reduce(into: "") { name, letter in
            if letter.isUppercase { name += "_" }
            name += letter.uppercased()
        }
    }
}
