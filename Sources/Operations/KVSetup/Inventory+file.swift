import KVCore
import KVOperations

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

extension Inventory {
    /// The fields whose absence is no error, so that a misspelled one would silently be dropped.
    private static let optionalFields = ["member", "zone", "backups", "copy", "node", "rotation", "lastFounder"]

    /// Reads the text of `inventory.json`, which an operator may have edited.
    init(json text: String, path: String) throws(CommandFailure) {
        func failure(_ cause: String) -> CommandFailure {
            CommandFailure("\(path) is damaged: \(cause); correct it, or restore it from a backup")
        }
        let document: JSONValue
        do { document = try JSONParser.parse(Array(text.utf8)) } catch {
            throw failure("line \(error.line), column \(error.column): \(error.message)")
        }
        for name in Self.fieldNames(in: document) {
            if let meant = Self.optionalFields.first(where: { $0 != name && Spelling.differences(name, $0) <= 1 }) {
                throw failure("\(JSONText.quotedShort(name)) must be spelled \"\(meant)\"")
            }
        }
        do { self = try JSONDecoder().decode(Inventory.self, from: Data(text.utf8)) } catch {
            let place = Self.place(of: error).map { $0.intValue.map { "\($0)" } ?? $0.stringValue }
            throw failure("\(place.isEmpty ? "the top level" : place.joined(separator: ".")) is missing or not valid")
        }
        if members.isEmpty { throw failure("no host has a member of etcd") }
    }

    private static func fieldNames(in value: JSONValue) -> [String] {
        switch value {
        case .object(let members): members.flatMap { [$0.name] + fieldNames(in: $0.value) }
        case .array(let elements): elements.flatMap(fieldNames)
        default: []
        }
    }

    private static func place(of error: any Error) -> [any CodingKey] {
        switch error as? DecodingError {
        case .keyNotFound(let key, let context): context.codingPath + [key]
        case .typeMismatch(_, let context), .valueNotFound(_, let context), .dataCorrupted(let context):
            context.codingPath
        default: []
        }
    }
}
