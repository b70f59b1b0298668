import KVSecurity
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
        #expect(list.permissions(of: token.digest) == [.read, .write])
        #expect(list.permissions(of: other.digest) == .read)
        #expect(list.permissions(of: AccessToken.random().digest) == nil)
        #expect(list.permissions(ofCertificate: ["x", "ops"]) == .administer)
        #expect(list.permissions(ofCertificate: ["web"]) == [])
    }

    @Test func faultsNameTheirLineAndNoSecret() {
        func fault(_ line: String) -> String {
            do throws(AccessList.Fault) { _ = try AccessList("\n" + line) } catch { return error.description }
            return "none"
        }
        #expect(fault("web read") == "line 2: 2 words, not 3: NAME PERMISSIONS SHA-256")
        #expect(
            fault("web all \(token.digest)")
                == "line 2: unknown permission in the second word: use read, write or administer"
        )
        #expect(fault("web read \(token.text)") == "line 2: the third word is a token itself: write its SHA-256")
        #expect(fault("web read abc").hasPrefix("line 2: the third word is neither"))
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
}
