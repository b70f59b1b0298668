internal import Foundation

/// A page of docs/results with a table, to which each run adds its row.
package struct ResultPage {
    package let path: String
    /// The first lines of a new page.
    package let head: String

    package init(path: String, head: String) {
        self.path = path
        self.head = head
    }

    /// - Parameter row: cells with the names of their columns. Other names than before begin another table.
    package func add(_ row: [(column: String, cell: String)]) throws {
        func line(_ cells: [String]) -> String { "| \(cells.joined(separator: " | ")) |\n" }
        let columns = line(row.map(\.column)) + line(row.map { _ in "---" })
        var text = (try? String(contentsOfFile: path, encoding: .utf8)) ?? "\(head)\n"
        let table = text.range(of: "\n\n| ", options: .backwards).map { text[$0.lowerBound...].dropFirst(2) } ?? ""
        if !table.hasPrefix(columns) { text += "\n\(columns)" }
        text += line(row.map(\.cell))
        try Data(text.utf8).write(to: URL(fileURLWithPath: path), options: .atomic)
    }
}
