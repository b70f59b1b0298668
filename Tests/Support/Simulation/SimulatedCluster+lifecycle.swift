internal import KVAdmin
internal import KVDiskLog
internal import KVMembership
internal import KVMetadata
internal import KVNode
internal import KVRegistry
import KVReplica
internal import KVShardMap
internal import KVStatus
internal import KVWire
internal import SimulatedDisk

/// Processes that join the cluster and leave it, by the server's own `Enrollment` and `Handover`.
extension SimulatedCluster {
    /// Runs the steps of a server's start, in the order of its `Startup`. If they fail, they are repeated, as a
    /// supervisor would start it again. In a scripted scenario they take no time after their first delay.
    func enroll(_ process: SimulatedProcess) {
        after(registryDelay(for: process.name)) { [self] in
            guard current(process.name) === process else { return }
            let task = SimulatedTask(on: process.name, as: process, in: self) { [self] task in
                do { try await enroll(process, task) } catch {
                    if task.isCancelled { return }
                    if (error as? RegistrationCheck.Objection)?.isLeftOut == true { return refuse(process.name) }
                    after(100) { self.enroll(process) }
                }
            }
            process.whenAwake(task.runJobs)
        }
    }

    private func enroll(_ process: SimulatedProcess, _ task: SimulatedTask) async throws {
        let name = process.name
        let registry = RegistryConnection(task, isInstant: checkers == nil, isForStart: true)
        let enrollment = Enrollment(
            node: name,
            process: process.number,
            registry: registry,
            fileAddresses: [:],
            clock: task,
            ablations: Ablations(ablations)
        ) { [self] _ in
            // R12 does not cover a restored registry whose witnesses are all out of reach.
            processes.sorted { $0.key < $1.key }.map(\.value).map { hello(of: $0) }
        }
        if hasDisks, !process.hasNode {
            do { process.remembered = try RegistryCopy(peekingAt: disk(name)) } catch {
                return failStart(of: name, "\(error)")
            }
        }
        process.hasReadDisk = true
        _ = try await enrollment.awaitCluster(process.registryCopy, hasMapFile: policy == nil) {
            log("\(name) waits for a cluster")
        }
        var ticket = try await enrollment.seekAdmission(process.registryCopy)
        if !process.hasNode {
            guard load(process) else { return }
            tick(name, process)
        }
        let node = process.node
        let incarnation = process.diskIncarnation
        if !ablations.contains(.admission), let objection = ticket.objection(withDiskOf: incarnation) {
            ticket = try await enrollment.awaitRebuild(because: objection, node, withDiskOf: incarnation) {
                log("\(name) waits: \(objection)")
                updateDialer(of: process)
            }
        }
        if let problem = node.checkDiskAge(against: ticket.entries) { log(problem.summary) }
        let capacity = NodeCapacity(
            node: name,
            hasDisk: hasDisks,
            requestBytes: 64 << 20,
            formats: DataFormat.supported
        )
        _ = try await StoredSettings(registry).record(capacity, initial: node.settings.value)
        guard try await enrollment.register(node, at: address(of: name), redis: nil, zone: zones[name]) else {
            return failStart(of: name, "it can't write to its disk")
        }
        process.isRegistered = true
        tellNodes()
    }

    func address(of name: String) -> NodeAddress { NodeAddress(host: name, port: 1 + (moves?[name] ?? 0)) }

    /// A server gives the addresses that its node knows to its dialer.
    func updateDialer(of process: SimulatedProcess) { if moves != nil { process.dialled = process.node.addresses } }

    /// SIGTERM: the node hands over what others can take, and exits. One that is still starting exits at once.
    /// - Parameter done: is called when the process has ended, in this or another way.
    func terminate(_ process: SimulatedProcess, _ done: @escaping () -> Void) {
        log("\(process.name) is to end")
        process.isEnding = true
        let finish = steps.bind { (_: Void) in done() }
        SimulatedTask(on: process.name, as: process, in: self) { [self] task in
            if process.isRegistered, !task.isCancelled {
                let handover = Handover(process.node, registry: RegistryConnection(task), clock: task)
                _ = await handover.run(timeout: .milliseconds(20 * times.lease)) {
                    process.node.registryChanged($0.entries)
                    updateDialer(of: process)
                } didBegin: {
                    process.planPasses()
                }
                if !task.isCancelled { for loop in process.loops { loop.beginDraining() } }
            }
            // Clients get a moment to read their answers.
            after(10) { [self] in
                if current(process.name) === process { exit(process.name) }
                finish(())
            }
        }
    }

    /// Ends the tasks of a process that has ended.
    func cancelTasks(of process: SimulatedProcess) {
        for task in tasks where task.process === process { task.cancel() }
    }

    /// Runs a command that has the registry, and no time passes. It is for a cluster's start and scripted scenarios.
    func administerAtOnce(_ body: @escaping (AdminService, any Registry) async throws -> Void) {
        repairRegistry()
        let task = SimulatedTask(on: SimulatedConsole.machine, in: self) { [self] task in
            let registry = RegistryConnection(task, isInstant: true)
            do { try await body(AdminService(registry, clock: task), registry) } catch {
                preconditionFailure("a command of the script fails: \(error)")
            }
            tellNodes()
        }
        task.runJobs()
        precondition(task.isFinished, "a command waits for something other than the registry")
    }
}
