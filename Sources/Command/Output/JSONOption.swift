import ArgumentParser
import KVOperations
import KVStatus

/// The option `--json` of a command that prints data.
struct JSONOption: ParsableArguments {
    @Flag(name: .customLong("json"), help: "Print one JSON object per line. The exit code is not affected.")
    var isOn = false

    /// Prints the document if the option is given, and otherwise the text.
    func print(_ document: some Encodable, or text: @autoclosure () -> String = "") throws(CommandFailure) {
        try StandardStream.output.write(isOn ? document.jsonText : text())
    }
}
