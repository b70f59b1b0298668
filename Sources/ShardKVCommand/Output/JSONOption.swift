import ArgumentParser

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// The option `--json` of a command that prints data.
struct JSONOption: ParsableArguments {
    @Flag(name: .customLong("json"), help: "Print JSON, one object a line. The exit code stays the same.")
    var isOn = false

    /// Prints the document if the option is given, and otherwise the text.
    func print(_ document: some Encodable, or text: @autoclosure () -> String = "") throws(CommandFailure) {
        try StandardStream.output.write(isOn ? document.jsonLine : Array(text().utf8))
    }
}

extension Encodable {
    /// One line of JSON, with sorted keys in snake case. Fields that are nil are left out.
    var jsonLine: [UInt8] {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        encoder.keyEncodingStrategy = .convertToSnakeCase
        do { return Array(try encoder.encode(self)) + [UInt8(ascii: "\n")] } catch {
            preconditionFailure("\(Self.self) is not valid JSON: \(error)")
        }
    }
}
