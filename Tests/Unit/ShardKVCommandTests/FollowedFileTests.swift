import Glibc
import KVOperations
import Testing

@testable import ShardKVCommand

@Suite struct FollowedFileTests {
    @Test func itKeepsItsOwnerGroupModeAndLink() throws {
        let path = "/tmp/shardkv-followed.\(UInt64.random(in: 0 ... .max))"
        let link = path + ".link"
        defer { for name in [path, link] { unlink(name) } }
        try FollowedFile.replace(path, with: "old", mode: 0o600)
        // Only root can give a file away.
        let (owner, group) = geteuid() == 0 ? (4001, 4002) : (geteuid(), getegid())
        try #require(chown(path, owner, group) == 0 && chmod(path, 0o660) == 0 && symlink(path, link) == 0)
        try FollowedFile.replace(link, with: "new", mode: 0o600)
        var status = stat()
        try #require(lstat(path, &status) == 0)
        #expect(status.st_uid == owner && status.st_gid == group && status.st_mode & 0o777 == 0o660)
        #expect(try TokenFile.read(path) == "new")
    }
}
