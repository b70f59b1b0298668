import Testing

struct PipelineSurveyTests {
    /// The numbers of writes that the port reports for a pipeline whose commands all succeed.
    private func survey(_ commands: [String], database: Int = 1, isForCluster: Bool = false) throws -> [Int] {
        let driver = SessionDriver(isForCluster: isForCluster)
        driver.receive(["SELECT \(database)"] + commands)
        while case let runs = try driver.takeRuns(), !runs.isEmpty {
            for run in runs { driver.answer(run, Array(repeating: ":1\r\n", count: commands.count).joined()) }
        }
        return driver.crossSlotPipelines
    }

    @Test func writesToSeveralSlotsAreReported() throws {
        #expect(try survey(["INCR a", "GET c", "INCR a", "INCR b"]) == [3])
        #expect(try survey(["MULTI", "INCR a", "INCR a", "EXEC", "MULTI", "INCR b", "EXEC"]) == [2])
    }

    @Test func pipelinesThatKeepTheirOneFlushAreNotReported() throws {
        #expect(try survey(["GET a", "GET b", "INCR c"]) == [])
        #expect(try survey(["INCR a", "INCR a", "INCR {a}2", "GET b"]) == [])
        #expect(try survey(["INCR a", "INCR b"], isForCluster: true) == [])
        #expect(try survey(["INCR a", "INCR b"], database: 0) == [])
    }
}
