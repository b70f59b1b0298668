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

    @Test func aBuildNamesItsRevision() async throws {
        let script = #"cd "$0" && test -e .git && git rev-parse HEAD"#
        let git = try RunningProcess(["-c", script, Repository.root.path], executable: "/bin/sh")
        let isInGit = try await git.finish().exitCode == 0
        let pattern = isInGit ? /[+.][0-9a-f]{8,}(?:\.dirty)?$/ : /[+.]unknown$/
        #expect(RootCommand.Version.ofThisBuild.contains(pattern))
    }

    @Test func thePythonClientHasIt() throws {
        #expect(try text("clients/python/pyproject.toml").contains("\nversion = \"\(RootCommand.Version.current)\"\n"))
    }
}
