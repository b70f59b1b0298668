internal import Foundation

/// A Markdown file with the totals of one run. `Benchmarks/measure record` reads them by the names of their columns.
package struct ResultPage {
    package let path: String
    /// The lines above the table.
    package let head: String

    package init(path: String, head: String) {
        self.path = path
        self.head = head
    }

    /// Replaces the file, and with it the row of an earlier run.
    /// - Parameter row: cells with the names of their columns.
    package func write(_ row: [(column: String, cell: String)]) throws {
        func line(_ cells: [String]) -> String { "| \(cells.joined(separator: " | ")) |\n" }
        let table = line(row.map(\.column)) + line(row.map { _ in "---" }) + line(row.map(\.cell))
        try Data("\(head)\n\n\(table)".utf8).write(to: URL(fileURLWithPath: path), options: .atomic)
    }
}
