import ArgumentParser
import Foundation
import KVMetadata
import TestCluster
import TestTiers
import Testing

@testable import ShardKVCommand

/// The folder of `shardkv setup`. scripts/test.sh setup installs one on hosts.
@Suite(.slow, .serialized)
final class SetupTests: Sendable {
    private let folder = FileManager.default.temporaryDirectory.appending(path: "it's \(UUID().uuidString)").path
    private let hosts = "10.0.0.1=a 10.0.0.2=a kv3.example=b fd00::4=c --tls-name kv.example"

    deinit { try? FileManager.default.removeItem(atPath: folder) }

    @discardableResult
    private func setup(_ command: String, _ words: String = "") async throws -> Finished {
        try await RunningProcess(["setup", command, folder] + words.split(separator: " ").map(String.init)).finish()
    }

    private func shell(_ script: String) async throws -> Finished {
        try await RunningProcess(["-ec", #"cd "$0"; "# + script, folder], executable: "/bin/sh").finish()
    }

    @Test func eachHostGetsStrictCertificatesAndEtcdSpansTheZones() async throws {
        try #require(try await setup("create", hosts).exitCode == 0)
        let verify = "openssl verify -x509_strict -purpose sslserver -CAfile operator/ca.pem"
        for name in ["-verify_ip fd00::4", "-verify_hostname n4", "-verify_hostname kv.example"] {
            #expect(try await shell("\(verify) \(name) hosts/n4/node.pem").exitCode == 0, "\(name)")
        }
        #expect(try await shell("\(verify) hosts/n4/etcd-member.pem").errors.contains("verification failed"))
        #expect(try await shell("dirname hosts/*/etcd-member.conf").text == "hosts/n1\nhosts/n3\nhosts/n4\n")
        #expect(try await shell("find . ! -type l -perm /077; find hosts -name '*ca.key'").text == "")
        let sourced = try await shell(#". operator/env; test -s "$SHARDKV_TLS_CA"; echo "$SHARDKV_TOKEN""#)
        #expect(sourced.text.hasPrefix("shardkv_"))
    }

    @Test func noCommandReplacesAKey() async throws {
        try await setup("create", hosts)
        let secrets = "cat operator/*.key operator/*ca.pem operator/*.token operator/secret hosts/n[1-4]/*.key"
        let before = try await shell(secrets).text
        let certificate = try await shell("cat hosts/n1/node.pem").text
        for (command, words) in [("create", hosts), ("add", "10.0.0.5=b"), ("renew", ""), ("remove", "n5")] {
            #expect(try await setup(command, words).exitCode == 0, "\(command)")
        }
        #expect(try await shell(secrets).text == before)
        #expect(try await shell("cat hosts/n1/node.pem").text != certificate)
        _ = try await shell("rm operator/ca.key")
        #expect(try await setup("renew").errors.contains("restore the CA's private key"))
    }

    @Test func oneHostHasTheScheduleAndTheTokenOfTheBackups() async throws {
        try await setup("create", hosts)
        try await setup("add", "10.0.0.5=b")
        let tokens = try await shell("cat operator/tokens").text
        let copy = #"echo "it's $BACKUP" | cat"#
        let words = ["setup", "backups", folder, "--every", "6h", "--host", "10.0.0.5", "--copy", copy]
        try #require(try await RunningProcess(words).finish().exitCode == 0)
        let token = try await shell("grep scheduled-backups operator/tokens").text
        #expect(token.hasPrefix("scheduled-backups backup "))
        try await setup("backups", "--keep 3")
        #expect(try await shell("grep scheduled-backups operator/tokens").text == token)
        // The command must accept the script's arguments, and get the copy command unchanged.
        let script = try await shell(
            #"sed "s|exec /usr/bin/shardkv backup|printf '%s\\\n'|" hosts/n5/backup.sh | sh"#
        )
        let command = try BackupCommand.parse(script.text.split(separator: "\n").map(String.init))
        #expect(command.keep == 3 && command.copyCommand == copy)
        #expect(command.follow && command.every == .seconds(6 * 3600))

        #expect(try await !setup("add", "10.0.0.6=b").errors.contains("the backups move"))
        let warning = try await setup("remove", "n5").errors
        #expect(warning.contains("the backups move from n5 (10.0.0.5) to n1 (10.0.0.1)"))
        #expect(warning.contains("the copy command works on n1"))
        #expect(try await shell("echo hosts/*/backup.token").text == "hosts/n1/backup.token\n")
        let next = try await shell("grep scheduled-backups operator/tokens").text
        #expect(next != token && next.split(separator: "\n").count == 1)
        try await setup("backups", "--off")
        let revocations = try [token, next].map { try AccessList($0).credentials[0].revocationLine + "\n" }.joined()
        #expect(try await shell("find hosts -name 'backup*'; cat operator/tokens").text == tokens + revocations)
    }

    /// Swift treats an apostrophe and a following combining mark as one character.
    @Test func aCopyCommandMayHaveAnApostropheBeforeACombiningMark() async throws {
        try await setup("create", hosts)
        let copy = "echo '\u{301}; false"
        try #require(try await RunningProcess(["setup", "backups", folder, "--copy", copy]).finish().exitCode == 0)
        let script = try await shell(#"sed "s|exec /usr/bin/shardkv backup|printf '%s\\\n'|" hosts/n1/backup.sh | sh"#)
        #expect(script.text.hasSuffix("\n--copy=\(copy)\n"), "\(script.errors)")
    }

    @Test func theBackupsGetANewTokenWhenTheirsIsRevoked() async throws {
        try await setup("create", hosts)
        try await setup("backups")
        let file = ["--file", "\(folder)/operator/tokens"]
        let old = try await shell("cat hosts/n1/backup.token").text
        for words in [["token", "scheduled-backups"], ["token", "revoke", "scheduled-backups", "--older", "--yes"]] {
            try await setup("backups")
            #expect(try await shell("cat hosts/n1/backup.token").text == old)
            try #require(try await RunningProcess(words + file).finish().exitCode == 0)
        }
        try await setup("backups")
        #expect(try await shell("cat hosts/n1/backup.token").text != old)
        let digest = "$(tr -d '\\n' <hosts/n1/backup.token | sha256sum | cut -c 1-64)"
        #expect(try await shell("grep scheduled-backups operator/tokens | grep -c \(digest)").text == "1\n")
    }

    @Test(arguments: ["REDIS_LISTEN=127.0.0.1:9102", "ADMIN_LISTEN=127.0.0.1:9103"])
    func theClusterPortYieldsToTheOperatorsOwnListeners(line: String) async throws {
        let listener = "sed -n s/^SHARDKV_REDIS_CLUSTER_LISTEN=//p hosts/n1/n1.env"
        try await setup("create", hosts)
        #expect(try await shell(listener).text == "10.0.0.1:9103\n")
        _ = try await shell("echo SHARDKV_SERVER_\(line) >>operator/server.env")
        try await setup("renew")
        #expect(try await shell(listener).text == "\n")
    }

    @Test func serverOptionsReachTheNodesOrAreRefusedWithTheirLine() async throws {
        try await setup("create", hosts)
        func renew(with text: String) async throws -> Finished {
            try Data(text.utf8).write(to: URL(filePath: "\(folder)/operator/server.env"))
            return try await setup("renew")
        }
        let name = "SHARDKV_SERVER_MAX_MEMORY"
        for text in ["export \(name)=8GiB", "\u{feff}\(name) = 8GiB \r\n", "# a path: c:\\\n\(name)=8GiB\n"] {
            #expect(try await renew(with: text).exitCode == 0)
            #expect(try await shell("tail -n 1 hosts/n1/n1.env").text == "\(name)=8GiB\n")
        }
        for (line, cause) in [
            ("\(name): 8GiB", "expected NAME=VALUE"), ("--max-memory=8GiB", "no server option"),
            ("SHARDKV_MAX_MEMORY=8GiB", "no server option"), ("\(name)=8 gigs", "KiB, MiB, GiB"),
            ("SHARDKV_SERVER_ZONE=a # rack", "its own line"), ("\(name)='8GiB", "closing quote"),
            ("SHARDKV_OPTIONS='--max-memroy 8GiB'", "Unknown option"), ("SHARDKV_SERVER_DATA_DIR=~/kv", "no shell"),
        ] {
            let errors = try await renew(with: "# options\n\n\(line)\n").errors
            #expect(errors.contains("server.env: line 3: ") && errors.contains(cause), "\(line): \(errors)")
        }
    }

    @Test func theHistoryHasTheHashOfTheTokensFileAsItIsSaved() async throws {
        try await setup("create", hosts)
        _ = try await shell(#"sed -i '1s/^/\xef\xbb\xbf/' operator/tokens"#)
        try await setup("renew")
        let sum = try await shell("sha256sum operator/tokens").text.prefix(16)
        #expect(try await shell("tail -n 1 operator/history").text.hasSuffix("tokens=\(sum)\n"))
    }

    @Test func wrongInputChangesNothing() async throws {
        #expect(try await setup("renew").errors.contains("specify the output folder of shardkv setup create"))
        try await setup("create", hosts)
        let content = "find . -type f | sort | xargs sha256sum"
        let before = try await shell(content).text
        for (command, words, advice) in [
            ("create", "a b", "at least 3 hosts"), ("create", "a b c", "other hosts"),
            ("add", "10.0.0.1=a", "already the host of n1"), ("add", "10.0.0.9", "or none must have a zone"),
            ("add", "10.0.0.9:9000=a", "without a port"), ("add", "$(reboot)=a", "neither a DNS name"),
            ("remove", "n1", "shardkv setup replace"), ("remove", "n9", "there is no host n9"),
            ("client", "N17 --allow read", "reserved for servers"), ("client", "web", "--allow read,write"),
            ("backups", "--every 25h", "--every must be"), ("backups", "--host n9", "there is no host n9"),
            ("install", "--ssh false", "n1 (10.0.0.1)"),
        ] {
            let result = try await setup(command, words)
            #expect(result.exitCode >= 2 && result.errors.contains(advice), "\(command) \(words): \(result.errors)")
        }
        #expect(try await shell(content).text == before)
        _ = try await shell("echo SHARDKV_SERVER_MAX_MEMROY=1GiB >>operator/server.env")
        #expect(try await setup("install", "--ssh false").errors.contains("server.env: line 3: Unknown option"))
    }
}
