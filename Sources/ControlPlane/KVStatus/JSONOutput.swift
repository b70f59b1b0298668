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
        do { return Array(try encoder.encode(self)) + [UInt8(ascii: "\n")] } catch {
            preconditionFailure("\(Self.self) is not valid JSON: \(error)")
        }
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
