#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

extension Encodable {
    /// One line of JSON, with sorted keys in snake case. Fields that are nil are left out.
    package var jsonLine: [UInt8] {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        encoder.keyEncodingStrategy = .convertToSnakeCase
        var line: [UInt8]
        do { line = Array(try encoder.encode(self)) } catch {
            preconditionFailure("\(Self.self) is not valid JSON: \(error)")
        }
        // The encoder does not escape the control characters from U+007F on, which begin with these bytes.
        if line.contains(where: { $0 == 0x7f || $0 == 0xc2 }) {
            line = Array(String(decoding: line, as: UTF8.self).withVisibleControls.utf8)
        }
        return line + [UInt8(ascii: "\n")]
    }

    /// `jsonLine` as a string.
    package var jsonText: String { String(decoding: jsonLine, as: UTF8.self) }
}

/// Encodes a nil field as `null`, instead of leaving it out.
@propertyWrapper
package struct Nullable<Value: Encodable>: Encodable {
    package var wrappedValue: Value?

    package init(wrappedValue: Value?) { self.wrappedValue = wrappedValue }

    package func encode(to encoder: any Encoder) throws { try wrappedValue.encode(to: encoder) }
}

/// An integer that is encoded as a string from 2^53 on, where JavaScript and jq would round a number.
struct ExactInteger: Encodable {
    private let value: UInt64

    init(_ value: some BinaryInteger) { self.value = UInt64(clamping: value) }

    func encode(to encoder: any Encoder) throws {
        if value < 1 << 53 { try value.encode(to: encoder) } else { try String(value).encode(to: encoder) }
    }
}
