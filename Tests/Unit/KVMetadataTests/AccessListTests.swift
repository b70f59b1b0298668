import KVMetadata
import KVWire
import Testing

struct AccessListTests {
    private let token = AccessToken.random()

    @Test func aTokenGivesWhatItsLineSays() throws {
        let other = AccessToken.random()
        let list = try AccessList(
            """
            # comment

            web write \(token.digest)   # the present one
            web read \(other.digest)
            ops administer certificate
            """
        )
        #expect(list.grant(of: token.digest)?.permissions == [.read, .write])
        #expect(list.grant(of: other.digest)?.permissions == .read)
        #expect(list.grant(of: AccessToken.random().digest)?.permissions == nil)
        #expect(list.grant(ofCertificate: ["x", "ops"])?.permissions == .administer)
        #expect(list.grant(ofCertificate: ["web"]) == nil)
    }

    @Test func faultsNameTheirLineAndNoSecret() {
        func fault(_ line: String) -> String {
            do throws(AccessList.Fault) { _ = try AccessList("\n" + line) } catch { return error.description }
            return "none"
        }
        #expect(fault("web read") == "line 2: expected 3 fields, found 2: NAME PERMISSIONS SHA-256")
        #expect(
            fault("web all \(token.digest)")
                == "line 2: unknown permission in the second field: use read, write, administer or backup"
        )
        #expect(
            fault("web read \(token.text)")
                == "line 2: the third field is a plaintext token: replace it with the token's SHA-256"
        )
        #expect(fault("web read abc").hasPrefix("line 2: the third field is neither"))
        let three = (0..<3).map { _ in "web read \(AccessToken.random().digest)" }.joined(separator: "\n")
        #expect(fault(three) == "line 4: web has another token (limit 2): remove the oldest")
    }

    @Test func aTokenIsNotPrinted() throws {
        #expect("\(token)" == "(a token)")
        #expect(!String(reflecting: token).contains(token.text))
        var dumped = ""
        dump([token], to: &dumped)
        #expect(!dumped.contains(token.text))
    }

    @Test func aTokenIsReadFromAFile() throws {
        #expect(token.text.count == 8 + 64)
        #expect(AccessToken(" \(token.text)\n") == token)
        for wrong in ["", "shardkv_", String(token.text.dropLast()), token.text + "0", "\(token.text) \(token.text)"] {
            #expect(AccessToken(wrong) == nil)
        }
        // As `printf %s abc | sha256sum` has it.
        let digest = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"
        #expect(TokenDigest(of: Array("abc".utf8)).description == digest)
        #expect(TokenDigest(hexadecimal: digest) == TokenDigest(of: Array("abc".utf8)))
    }

    @Test func prefixesSurviveTheirLine() throws {
        let entry = try #require(
            try AccessList.entry("a read certificate prefix=user# prefix=a%20%00%25ü # b", number: 1)
        )
        #expect(entry.prefixes.map(\.bytes) == [Array("user#".utf8), Array("a \0%ü".utf8)])
        #expect(try AccessList.entry(entry.line, number: 1) == entry)
    }

    @Test(arguments: [
        "read certificate a:", "read certificate prefix=", "read certificate prefix=%2",
        "administer certificate prefix=a", "backup certificate prefix=a",
    ])
    func aFaultyLimitIsNeverIgnored(line: String) {
        #expect(throws: AccessList.Fault.self) { try AccessList("web " + line) }
    }

    @Test func eachNameOfACertificateKeepsItsOwnLimit() throws {
        let list = try AccessList("all read certificate\nshop write certificate prefix=shop:")
        let grant = try #require(list.grant(ofCertificate: ["all", "shop"]))
        #expect(grant.readPrefixes == nil && grant.writePrefixes == [KeyPrefix("shop:")!])
    }

    @Test func theFingerprintAndTheChangesFollowWhatAListAllows() throws {
        let list = try AccessList("a read certificate\nb write certificate prefix=x")
        let same = try AccessList("# note\nb   read,write certificate prefix=x\n\na read certificate")
        #expect(same.fingerprint == list.fingerprint && same.changes(since: list).isEmpty)
        let edits = [
            "": "revoked the certificate of b (read,write for some keys)",
            "b write certificate prefix=y": "changed the prefixes of the certificate of b",
            "b read certificate": "changed the certificate of b from read,write for some keys to read",
        ]
        for (line, change) in edits {
            let edited = try AccessList("a read certificate\n" + line)
            #expect(edited.fingerprint != list.fingerprint && edited.changes(since: list) == [change])
        }
    }

    @Test func theChangesOfOneNameCannotHideThoseOfAnother() {
        let audit = AuditLog()
        for number in 0..<1000 { audit.note(.init(.change, name: "cache", host: "\(number)", "ran FLUSHDB")) }
        audit.note(.init(.change, name: "ops", host: "", "began a restore"))
        let entries = audit.take(endsPeriod: false)
        #expect(entries.count == AuditLog.linesPerKind + 1 && entries.last?.name == "ops")
    }

    @Test func noChangeHidesADifferentOne() {
        let audit = AuditLog()
        for number in 0..<1000 { audit.note(.init(.change, name: "cache", host: "\(number)", "ran FLUSHDB")) }
        audit.note(.init(.change, name: "cache", host: "", "ran FLUSHALL"))
        #expect(audit.take(endsPeriod: false).last?.text == "ran FLUSHALL")
    }

    @Test func aFloodNeitherFillsTheAuditLogNorHidesAName() {
        let audit = AuditLog()
        for host in 0..<1000 { audit.note(.init(.denied, name: "noisy", host: "\(host)", "Get")) }
        audit.note(.init(.denied, name: "quiet", host: "", "Delete"))
        audit.note(.init(.administrative, name: "ops", host: "", "Recover"))
        let lines = audit.take(endsPeriod: false)
        #expect(lines.count == AuditLog.linesPerKind + 1 && lines.last?.name == "ops")
        #expect(
            Set(audit.take(endsPeriod: true).map { "\($0.name) \($0.text.prefix(6))" }) == [
                "noisy 940 mo", "quiet 1 more",
            ]
        )
        for _ in 0..<100 { audit.note(.init(.denied, name: "noisy", host: "1", "Get")) }
        #expect(audit.take(endsPeriod: false).count == AuditLog.linesPerEntry)
    }

    @Test func aRevocationOverridesAnyLineAndOutlastsTheFile() throws {
        let token = AccessToken.random().digest
        let listed = try AccessList("web read \(token)\nbilling read certificate\n# revoked the token of May\n")
        #expect(listed.revoked.isEmpty && listed.grant(of: token) != nil)
        let lines = listed.credentials.map(\.revocationLine) + listed.credentials.map(\.line)
        let rules = AccessRules(try AccessList(lines.joined(separator: "\n")))
        rules.replace(with: listed)
        #expect(rules.current.grant(of: token) == nil && rules.current.grant(ofCertificate: ["billing"]) == nil)
        #expect(rules.listed == listed && rules.revoke([token]) == nil)
        #expect(rules.revocationsHash != AccessRules(listed).revocationsHash)
        let fault = #expect(throws: AccessList.Fault.self) { try AccessList("# revoked \("\(token)".dropLast())") }
        #expect(fault?.description == "line 1: a revoked hash has 64 digits, but this has 63")
    }
}
