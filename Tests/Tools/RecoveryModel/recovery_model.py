"""An abstract model of recovery by position (R10 and R18 of docs/replication.md): one shard, four nodes.

usage: recovery_model.py [HISTORIES]

A copy is a tuple of entries. Random histories write, flush, drop members, join, crash, stop, lose disks, cut nodes off
and change the durability level. The checker wants three things of each recovery:
- If it says that nothing is lost, the winner has every acknowledged write.
- No acknowledged write is lost that any node still has, if the node is heard or the recovery went on by itself.
- No node that it leaves out can still answer reads.

Each rule is also left out once, and the checker must notice. The exit code is 1 otherwise. The model has no messages,
leases, files or operator; the simulation has those.
"""

import collections
import random
import sys

# `mixed` is the newest version that a copy has while it catches up; None = it is exact.
Copy = collections.namedtuple("Copy", "entries mixed", defaults=((), None))
NODES, MINIMUM = range(4), 2

RULES = (
    "wait for former replicas",
    "entries without records count",
    "a mixed copy keeps its old position",
    "only members since the last writable view vouch",
    "only a durable shard goes on without a member",
    "a raised level counts when all members have flushed",
    "a recovery replaces only the newest view",
    "a member of the view must have restarted",
)


class Violation(Exception):
    pass


class Shard:
    def __init__(self, seed, off):
        self.dice, self.off = random.Random(seed), off
        self.memory = {node: Copy() for node in NODES}
        self.disk = dict(self.memory)
        # The registry's view.
        self.view, self.members, self.left, self.last_writable = 1, [0, 1, 2], {}, 1
        self.is_durable = self.wants_durable = self.dice.random() < 0.6
        # The members that the view had before the last change by a node that is cut off. Others may know no more.
        self.stale_members = None
        self.restarted = set()  # members whose process has ended
        self.absent = set()  # switched off, or running but cut off from the other nodes
        self.intact = set(self.members)  # have all that they had as members
        self.whole = set(self.members)  # have the disk that they had as members
        self.acknowledged, self.without_records = set(), set()
        self.counts = collections.Counter()

    def keeps(self, rule):
        assert rule in RULES
        return rule != self.off

    @property
    def is_well(self):
        """All members run and reach each other."""
        return not self.restarted & set(self.members) and (len(self.members) == 1 or not self.absent & set(self.members))

    def position(self, node):
        copy = self.memory[node]
        if copy.mixed and not self.keeps("a mixed copy keeps its old position"):
            return copy.mixed, True
        counts_all = self.keeps("entries without records count") or node in self.intact
        entries = [entry for entry in copy.entries if counts_all or entry not in self.without_records]
        return entries[-1] if entries else (0, 0), not copy.mixed

    def append(self, has_records):
        entries = self.memory[self.members[0]].entries
        entry = (self.view, len(entries) + 1)
        self.memory[self.members[0]] = Copy((*entries, entry))
        if not has_records:
            self.without_records.add(entry)

    def commit(self, flushes):
        for node in self.members:
            self.memory[node] = self.memory[self.members[0]]
            if flushes:
                self.disk[node] = self.memory[node]

    def change(self, members):
        self.view += 1
        self.left.update({node: self.view for node in self.members if node not in members})
        self.members, self.stale_members = members, None
        for node in members:
            self.left.pop(node, None)
        if len(members) >= MINIMUM:
            self.last_writable = self.view
        if self.is_well:
            self.memory[members[0]] = Copy(max((self.memory[node].entries for node in members), key=len))  # S7
            self.append(has_records=False)

    def step(self):
        node, kind = self.dice.choice(NODES), self.dice.choice("wwwssaaaffdjmmcctxPkkbbLLl")
        members, is_writable = self.members, self.is_well and len(self.members) >= MINIMUM
        runs = node not in self.restarted
        if kind == "w" and is_writable:
            self.append(has_records=self.dice.random() < 0.7)
        elif kind == "s" and self.is_well and node in members:
            self.memory[node] = self.memory[members[0]]
        elif kind == "a" and is_writable:
            self.commit(flushes=self.is_durable or self.wants_durable)
            self.acknowledged |= set(self.memory[members[0]].entries)
        elif kind == "f":
            self.disk[node] = self.memory[node]
        elif kind == "d" and node in members and set(members) - self.restarted - {node}:
            self.change([other for other in members if other != node])
        elif kind in "jm" and self.is_well and node not in members and not self.absent & {node, *members}:
            self.join(node, completes=kind == "m")
        elif kind in "ctx":
            self.end(node, kind)
        elif kind == "P":  # a power cut, which spares the nodes that are cut off
            for other in set(NODES) - self.absent:
                self.end(other, "c")
        elif kind == "k" and not self.absent:
            self.absent.add(node)
        elif kind == "b":
            self.absent.discard(node)
        elif kind == "L" and node in self.absent and node in members and runs and len(members) > 1:
            self.change([node])  # it is cut off, but reaches the registry, and drops the others
            self.stale_members = members
        elif kind == "l":
            self.wants_durable = not self.wants_durable
            self.follow_level(is_writable)

    def follow_level(self, is_writable):
        if not self.wants_durable:
            self.is_durable = False
        elif is_writable:
            self.commit(flushes=self.keeps("a raised level counts when all members have flushed"))
            self.is_durable = True

    def join(self, node, completes):
        primary = self.memory[self.members[0]]
        if not completes:
            self.memory[node] = self.memory[node]._replace(mixed=(self.view, len(primary.entries)))
            return
        self.commit(flushes=False)  # S9
        self.disk[node] = self.memory[node] = primary
        self.restarted.discard(node)
        self.intact.add(node)
        self.whole.add(node)
        self.change([*self.members, node])

    def end(self, node, kind):
        """A crash, a clean stop, or the loss of the disk."""
        self.disk[node] = self.memory[node] = {"c": self.disk[node], "t": self.memory[node], "x": Copy()}[kind]
        self.restarted.add(node)
        if kind != "t":
            self.intact.discard(node)
        if kind == "x":
            self.whole.discard(node)

    def recover(self):
        members = self.members
        if self.stale_members and not self.keeps("a recovery replaces only the newest view"):
            members = self.stale_members
        if set(members) - self.restarted - self.absent:
            return
        heard = (set(members) | set(self.left)) - self.absent
        if not self.keeps("wait for former replicas"):
            heard &= set(members)
        if not heard:
            return
        best_view = max(map(self.position, heard))[0][0]
        awaited = {node for node in self.absent if node in members or best_view < self.left.get(node, 0)}
        if awaited and not self.may_go_on(members, heard):
            return
        self.resume(heard, leaves_out=bool(awaited))

    def may_go_on(self, members, heard):
        """After the absent nodes have had their time."""
        if not self.is_durable and self.keeps("only a durable shard goes on without a member"):
            return False
        back = heard & self.whole
        if self.keeps("a member of the view must have restarted"):
            back &= set(members)
        return len(back) >= min(MINIMUM, len(members))

    def resume(self, heard, leaves_out):
        since = self.last_writable if self.keeps("only members since the last writable view vouch") else 0
        holders = {node for node in heard if node in self.members or self.left[node] > since}
        vouchers = holders & (self.whole if self.is_durable else self.intact)

        def has_all(node):
            version, is_exact = self.position(node)
            return is_exact and any(self.position(other)[0] <= version for other in vouchers)

        winner = max(sorted(heard), key=lambda node: (has_all(node), self.position(node)))
        missing = self.acknowledged - set(self.memory[winner].entries)
        if len(self.members) == 1 and self.members[0] not in self.restarted:
            raise Violation("a lone member still answers reads")
        if missing and has_all(winner):
            raise Violation("it said that nothing is lost")
        if any(missing & set(self.memory[node].entries) for node in NODES):
            raise Violation("it lost a write that a node has")
        self.counts.update(["recoveries"] + ["without an absent node"] * leaves_out)
        self.acknowledged -= missing
        kept = self.memory[winner].entries
        self.disk[winner] = self.memory[winner] = Copy(kept)
        # A copy with other entries is set aside (R16), or corrected when it joins (R9).
        for node in set(NODES) - heard:
            if self.position(node)[0] > self.position(winner)[0]:
                self.disk[node] = self.memory[node] = Copy()
                self.whole.discard(node)
                self.intact.discard(node)
        self.restarted.discard(winner)
        self.intact.add(winner)
        self.whole.add(winner)
        self.change([winner])


def history(seed, off):
    """Returns the violation, if there is one, and the counts of recoveries."""
    shard = Shard(seed, off)
    try:
        for _ in range(100):
            shard.step()
            shard.recover()
    except Violation as violation:
        return str(violation), shard.counts
    return None, shard.counts


def main(count):
    results = [history(seed, None) for seed in range(count)]
    violations = collections.Counter(violation for violation, _ in results if violation)
    counts = sum((counts for _, counts in results), collections.Counter())
    print(f"all rules: {count} histories, {dict(counts)}, violations: {dict(violations) or 'none'}")
    fails = bool(violations)
    for rule in RULES:
        found = next(((seed, text) for seed in range(20_000) if (text := history(seed, rule)[0])), None)
        print(f"without {rule!r}: " + ("seed {}: {}".format(*found) if found else "NOT NOTICED"))
        fails |= not found
    return fails


if __name__ == "__main__":
    sys.exit(main(int(sys.argv[1]) if len(sys.argv) > 1 else 2000))
