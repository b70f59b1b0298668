"""Random Redis commands, good and bad, whose replies do not depend on chance or on the exact time."""

from __future__ import annotations

import random
import re
import time
from itertools import pairwise

Command = list[str]
"""Each character stands for one byte."""

# An uppercase word stands for itself, and a lowercase one for a random word of that kind. `a|b` is a choice, `a,b` a
# sequence, and `?`, `*` and `+` repeat a whole term. A form with `!` is never mutated, because its effect could then
# be undefined, or differ between Redis 7.0 and Valkey.
FORMS = """
    DEL|UNLINK|EXISTS|TOUCH|MGET key+
    TYPE|PERSIST|TTL|PTTL|EXPIRETIME|PEXPIRETIME key
    RENAME|RENAMENX key key
    EXPIRE,key,ex|PEXPIRE,key,px|EXPIREAT,key,exat|PEXPIREAT,key,pxat NX|XX|GT|LT*
    GET|GETDEL|STRLEN|INCR|DECR string
    SET string value NX|XX|GET|KEEPTTL|EX,ex|PX,px|EXAT,exat|PXAT,pxat*
    SET|SETNX|GETSET|APPEND string value
    SETEX,string,ex|PSETEX,string,px value
    GETEX string PERSIST|EX,ex|PX,px|EXAT,exat|PXAT,pxat*
    MSET|MSETNX string,value+
    INCRBY|DECRBY string integer
    INCRBYFLOAT string float
    GETRANGE string integer integer
    HSET|HMSET hash name,value+
    HSETNX hash name value
    HGET|HEXISTS|HSTRLEN hash name
    HMGET|HDEL hash name+
    HGETALL|HKEYS|HVALS|HLEN hash
    HINCRBY hash name integer
    HINCRBYFLOAT hash name float
    HSCAN,hash|ZSCAN,zset 0 MATCH,pattern|COUNT,integer*
    SADD|SADD|SREM|SMISMEMBER set name+
    SISMEMBER set name
    SMEMBERS|SCARD set
    SMOVE set set name
    SUNION|SINTER|SDIFF set+
    ! SUNIONSTORE|SINTERSTORE|SDIFFSTORE set set+
    LPUSH|RPUSH list name+
    LPUSH|RPUSH|LPUSHX|RPUSHX list name+
    LPOP|RPOP list integer?
    LLEN,list|LINDEX,list,integer
    LRANGE|LRANGE|LTRIM list integer integer
    ! LREM list integer name
    ! LSET list 0|1|4|-1|-3|100|-100|X name
    LINSERT list BEFORE|AFTER name name
    ZADD zset float,name+
    ZADD zset NX|XX|GT|LT|CH|INCR* float,name+
    ZINCRBY zset float name
    ZREM|ZMSCORE zset name+
    ZSCORE zset name
    ! ZRANK|ZREVRANK zset name
    ZCARD,zset|ZCOUNT,zset,score,score
    ZRANGE|ZREVRANGE zset integer integer REV|WITHSCORES*
    ZRANGE zset score score BYSCORE REV|WITHSCORES|LIMIT,integer,integer*
    ZRANGEBYSCORE|ZREVRANGEBYSCORE zset score score WITHSCORES|LIMIT,integer,integer*
    ZREMRANGEBYSCORE,zset,score,score|ZREMRANGEBYRANK,zset,integer,integer
    ZPOPMIN|ZPOPMAX zset integer?
    ! ZUNIONSTORE|ZINTERSTORE zset 2|2|2|2|0|9|X zset zset|set WEIGHTS,2,1|WEIGHTS,1,X|AGGREGATE,MIN|AGGREGATE,MAX*
    PING|ECHO value?
    ! SETRANGE string -1|0|1|4|20|X value
    ! SPOP set 0|0|-1|X|1000
    ! SSCAN set 0 COUNT 1000 MATCH,pattern?
    ! ZADD LEX 0,name+
    ! ZRANGE LEX bound bound BYLEX REV|WITHSCORES|LIMIT,integer,integer*
    ! ZRANGEBYLEX|ZREVRANGEBYLEX LEX bound bound LIMIT,integer,integer?
    ! ZLEXCOUNT|ZREMRANGEBYLEX LEX bound bound
    ! LPOS list name RANK,integer|RANK,-1|COUNT,integer|COUNT,0|MAXLEN,integer|COUNT,X|X*
    ! SRANDMEMBER set 0|X|1000|1000|1000,X
    ! HRANDFIELD,hash|ZRANDMEMBER,zset 0|X|1000|1000|9223372036854775807 WITHVALUES|WITHSCORES?
""".strip().splitlines()

# Redis 7.0 lacks these. Few values make a match likely.
VALKEY_FORMS = """
    SET string 1|2
    SET string 1|2|value IFEQ 1|2 NX|XX|GET|GET|KEEPTTL|EX,ex|PX,px|IFEQ,1?
    SET string 1|2 NX|XX|GET|KEEPTTL|PXAT,pxat IFEQ 1|2|value
    MSETEX 1,string,value|2,string,value,key,value|integer,string,value NX|XX|KEEPTTL|EX,ex|PX,px|PXAT,pxat*
    DELIFEQ string 1|2|value
    ! HGETDEL hash FIELDS 1,name|2,name,name|3,name,name,name|integer,name|X,name
""".strip().splitlines()

READERS = {
    "string": "GET",
    "hash": "HGETALL",
    "set": "SMEMBERS",
    "list": "LRANGE 0 -1",
    "zset": "ZRANGE 0 -1 WITHSCORES",
}
KEYS = [kind + suffix for kind in READERS for suffix in ("", "{a}", "\0\r\n\xff")]
NAMES = ["a", "b", "c", "ab", "abc", "B", "1", "2", "10", "-", "]", "a*", "", "a\0b", "\xff\r\n"]
INTEGERS = [*map(str, range(-4, 6)), "0", "1", "-1"] * 4 + [str(n) for n in (100, -100, 2**31, 2**63 - 1, 1 - 2**63)]
FLOATS = ["0", "1", "2", "3", "-1", "1.5", "-2.25", "0.1"] * 3 + [
    "1e3",
    ".5",
    "+4",
    "1e-7",
    "1e17",
    "1e300",
    "inf",
    "-inf",
]
ODD = ["", "x", "01", "+1", "1 ", "1.0", "1e", "nan", "(", "--1", str(2**63), str(-(2**63)), "NX", "GET", "LIMIT", "CH"]
VALUES = [*NAMES, "\xffRDS", "\xffRDS\x00", "\xffRDS\x02\x01\0\0\0\x01\0\0\0a", "long " * 40]

UNITS = {"EXPIRE": "ex", "SETEX": "ex", "PEXPIRE": "px", "PSETEX": "px", "EXPIREAT": "exat", "PEXPIREAT": "pxat"}
EXPIRY_SPACING = 10_000
"""Expiries are this many seconds apart, so both servers order them alike, and none passes during a test."""


class Generator:
    def __init__(self, seed: int, more_names: int = 0, for_valkey: bool = False) -> None:
        """With `more_names`, collections grow larger. `for_valkey` adds the commands that need Valkey 9.1."""
        self._forms = FORMS + (VALKEY_FORMS if for_valkey else [])
        self._names = NAMES + [f"a{number}" for number in range(more_names)]
        self._random = random.Random(seed)
        self._expiries: list[int] = []

    def round(self, count: int) -> list[Command]:
        """At least `count` commands for an empty database. The last ones read everything back, and delete it."""
        self._expiries = self._random.sample(range(1, 100_000), 2 * count)
        commands: list[Command] = []
        while len(commands) < count:
            commands += self._transaction() if self._random.random() < 0.02 else [self._command()]
        for key in KEYS:
            commands += [[name, key, *rest] for name, *rest in map(str.split, [*READERS.values(), "PTTL"])]
        return [*commands, ["KEYS", self._word("pattern") + "*"], ["DEL", "LEX", *KEYS], ["FLUSHDB"]]

    def _transaction(self) -> list[Command]:
        commands = []
        if self._random.random() < 0.5:
            # The watched key exists, because a change of an absent one is rare.
            key = self._word("key")
            creator = self._random.choice(["SETNX 1", "HSET a 1", "SADD a", "RPUSH a", "ZADD 1 a"]).split()
            commands += [[creator[0], key, *creator[1:]], ["WATCH", key], *(self._command() for _ in range(8))]
            # A trim that removes nothing counts as a change in Redis 7.0, but not in Valkey.
            commands = [words for words in commands if words[0].upper() != "LTRIM" or key not in words]
            commands += [["UNWATCH"]] * (self._random.random() < 0.1)
        commands += [["MULTI"], *(self._command() for _ in range(self._random.randrange(6)))]
        commands += [self._expand("BLPOP list 0|0.5|-1|X")] * (self._random.random() < 0.2)
        return commands + [[word] for word in self._expand("EXEC|EXEC|EXEC|EXEC|DISCARD|EXEC,EXEC|EXEC,DISCARD")]

    def _command(self) -> Command:
        form = self._random.choice(self._forms).strip()
        command = self._expand(form.removeprefix("!"))
        if not form.startswith("!") and self._random.random() < 0.15:
            mutant, index = list(command), self._random.randint(1, len(command))
            mutant[index : index + self._random.randrange(2)] = self._random.choices(ODD, k=self._random.randrange(2))
            if _expiries(mutant) <= _expiries(command):
                command = mutant
        return [command[0].lower(), *command[1:]] if self._random.random() < 0.2 else command

    def _expand(self, form: str) -> Command:
        words = []
        for term in form.split():
            counts = {"?": (0, 1), "*": (0, 0, 1, 1, 2, 3), "+": (1, 1, 1, 2, 2, 3, 4, 5) * 3 + (20,)}.get(
                term[-1], (1,)
            )
            for _ in range(self._random.choice(counts)):
                words += [self._word(kind) for kind in self._random.choice(term.rstrip("?*+").split("|")).split(",")]
        return words

    def _word(self, kind: str) -> str:
        choice = self._random.choice
        match kind:
            case "string" | "hash" | "set" | "list" | "zset" if self._random.random() < 0.97:
                return choice([key for key in KEYS if key.startswith(kind)])
            case "string" | "hash" | "set" | "list" | "zset" | "key":
                return choice(KEYS)
            case "name" | "integer" | "float":
                return choice({"name": self._names, "integer": INTEGERS, "float": FLOATS}[kind])
            case "value":
                return choice(choice([VALUES, INTEGERS, FLOATS]))
            case "score":
                return choice(["", "", "("]) + choice([*FLOATS, *["-inf", "+inf"] * 4])
            case "bound":
                return choice(["-", "+", choice("[[((x") + choice(self._names), "[" + choice(self._names)])
            case "pattern":
                return "".join(self._random.choices([*"ab1s**??[]^-\\", "[a-c]", "[^a]"], k=self._random.randrange(5)))
            case "ex" | "px" | "exat" | "pxat":
                if self._random.random() < 0.1:
                    return choice(["0", "-1", "1" if kind.endswith("at") else str(2**63 - 1)])
                seconds = self._expiries.pop() * EXPIRY_SPACING + (int(time.time()) if kind.endswith("at") else 0)
                return str(seconds * (1000 if kind.startswith("p") else 1))
        return kind


def _expiries(command: Command) -> set[tuple[str, str]]:
    """The positive numbers that a server may read as an expiry, with their units."""
    pairs = [(option.lower(), word) for option, word in pairwise(command)]
    pairs += [(UNITS.get(command[0], ""), word) for word in command[2:3]]
    return {(unit, word) for unit, word in pairs if unit in UNITS.values() and re.fullmatch("[1-9][0-9]*", word)}
