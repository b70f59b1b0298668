import Foundation
import TestCluster
import Testing

@testable import ShardKVCommand

/// There is one version number, which the program, the package, the changelog and the clients show.
@Suite struct VersionTests {
    private func text(_ path: String) throws -> String {
        try Repository.text(of: path)
    }

    @Test func theChangelogBeginsWithIt() throws {
        let release = try #require(try text("CHANGELOG.md").firstMatch(of: /\n## ([0-9.]+)/)?.1)
        #expect(String(release) == RootCommand.Version.current)
    }

    @Test func thePythonClientHasIt() throws {
        #expect(try text("clients/python/pyproject.toml").contains("\nversion = \"\(RootCommand.Version.current)\"\n"))
    }
}
