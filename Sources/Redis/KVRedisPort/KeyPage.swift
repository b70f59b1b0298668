internal import KVRedisCommands
internal import KVServerProtocol
internal import KVWire

/// The keys that a command wants of one page of a Scan.
struct KeyPage {
    /// Returns the key that stands for a record, or nil to leave the record out.
    typealias Selector = (_ record: Bytes, _ value: Bytes) -> Bytes?

    /// A Scan whose response stays encoded, until the connection's turn.
    struct Request: RequestMessage {
        struct Response: Message {
            fileprivate let bytes: [UInt8]

            init(decoding bytes: Bytes) { self.bytes = Array(bytes) }

            var maxEncodedBytes: Int { bytes.count }

            func encode(to target: UnsafeMutableRawPointer) -> Int {
                target.copyMemory(from: bytes, byteCount: bytes.count)
                return bytes.count
            }
        }

        static var method: Method { .scan }
        private var scan: ScanRequest

        /// An 8-byte page token makes the node return numeric cursors, which Redis clients need.
        init(_ scan: ScanRequest, from cursor: UInt64) {
            self.scan = scan
            self.scan.pageToken = withUnsafeBytes(of: cursor.littleEndian) { [UInt8]($0) }
        }

        init(decoding bytes: Bytes) throws(RPCError) { scan = try ScanRequest(decoding: bytes) }

        var maxEncodedBytes: Int { scan.maxEncodedBytes }

        func encode(to bytes: UnsafeMutableRawPointer) -> Int { scan.encode(to: bytes) }
    }

    private(set) var keys = EncodedKeys()
    /// Where the scan goes on. It is 0 after the last page.
    private(set) var cursor: UInt64 = 0
    /// Whether this page and later ones may repeat keys of earlier ones.
    var mayRepeat = false

    /// The only page of a scan that finds nothing.
    init() {}

    /// Returns nil if the response is malformed.
    init?(_ response: Request.Response, select: Selector) {
        var rest: ScanResponse?
        keys = EncodedKeys(capacity: response.bytes.count) { add in
            rest = response.bytes.withUnsafeBytes { bytes in
                try? ScanResponse(decoding: bytes) { record, value in
                    if let key = select(record, value) { add(key) }
                }
            }
        }
        guard let rest else { return nil }
        cursor = rest.nextPageToken.reversed().reduce(0) { $0 << 8 | UInt64($1) }
        mayRepeat = !rest.isInSequence
    }
}
