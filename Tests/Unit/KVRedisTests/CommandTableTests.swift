import Foundation
import KVRedisCommands
import TestCluster
import Testing

struct CommandTableTests {
    @Test func documentListsEveryCommand() throws {
        let rows = CommandInfo.Group.allCases.map { group in
            let names = CommandTable.all.filter { $0.group == group }.map { $0.name.uppercased() }
            return "| \(group.rawValue) | \(names.joined(separator: " ")) |\n"
        }
        let table = "| Group | Commands |\n|---|---|\n\(rows.joined())\n"
        let isCurrent = try Repository.text(of: "docs/reference/redis.md").contains(table)
        #expect(isCurrent, "Replace the table of commands in docs/reference/redis.md with:\n\(table)")
    }
}
