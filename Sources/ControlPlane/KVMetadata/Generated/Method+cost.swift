// Generated from proto/ by scripts/generate.sh. Do not edit.
// swift-format-ignore-file

public import KVWire

extension Method {
    /// Whether a request of this method costs little beyond its bytes and those of its response. Only such
    /// requests are answered in batches. Any other is handled alone, so that its connection's turn can end.
    @inlinable public var isSimple: Bool {
        switch rawValue {
        case 0x0000: true  // Get
        case 0x0001: true  // Set
        case 0x0002: true  // Delete
        case 0x000B: true  // Increment
        case 0x000C: true  // Touch
        case 0x000E: true  // Lock
        case 0x0017: true  // Replicate
        case 0x0102: true  // Store
        default: false
        }
    }

    /// Whether a request of this method is answered in one piece. Other requests are answered in small steps.
    @inlinable public var isShort: Bool {
        switch rawValue {
        case 0x0003: false  // GetShardContents
        case 0x000F: false  // Scan
        case 0x0005: false  // GetShardMap
        case 0x0004: false  // GetStatus
        case 0x0007: false  // Recover
        case 0x0012: false  // GetTop
        case 0x0103: false  // Gather
        case 0x0105: false  // GetPositions
        case 0x0111: false  // GetRegistryCopy
        case 0x0112: false  // ReportSubscribers
        default: true
        }
    }

    /// Whether a request may wait for seconds at a healthy node. It must then not hold up its connection.
    @inlinable public var mayWait: Bool {
        switch rawValue {
        case 0x000E: true  // Lock
        case 0x0010: true  // Watch
        default: false
        }
    }
}
