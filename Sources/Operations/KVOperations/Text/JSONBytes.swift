#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// Represents keys and values in JSON, whose strings cannot hold arbitrary bytes.
package enum JSONBytes {
    /// Returns the bytes as text if they are UTF-8, and otherwise in Base64.
    package static func textOrBase64(_ bytes: [UInt8]?) -> (String?, String?) {
        guard let bytes else { return (nil, nil) }
        let text = String(validating: bytes, as: UTF8.self)
        return (text, text == nil ? Data(bytes).base64EncodedString() : nil)
    }
}
