"""`struct` and `cmsgpack` get the same random inputs here and in Redis or Valkey. Bytes and errors must be equal.

SHARDKV_RANDOM_SCRIPTS is the number of inputs for each function, and SHARDKV_SEED chooses them.
"""

from __future__ import annotations

import os
import random
from collections.abc import Callable, Iterator

import pytest
import redis
from harness import real_redis
from servers import connect
from test_scripts import outcome, small_node

COUNT = int(os.environ.get("SHARDKV_RANDOM_SCRIPTS", "200"))
SEED = int(os.environ.get("SHARDKV_SEED", "1"))
SHOW = r"""
local function show(value)
  if type(value) == 'number' then return value ~= value and 'nan' or string.format('%.17g', value) end
  if type(value) ~= 'table' then return type(value) .. ' ' .. tostring(value) end
  local parts = {}
  for key, item in pairs(value) do parts[#parts + 1] = show(key) .. '=' .. show(item) end
  table.sort(parts)
  return '{' .. table.concat(parts, ',') .. '}'
end
local function all(...) return select('#', ...) .. show({...}) end
local function sorted(text) local bytes = {text:byte(1, -1)} table.sort(bytes) return table.concat(bytes, ' ') end
"""
OPTIONS = [*"bBhHiIlLTfdxcs<>! ", *"c0 c3 i1 I2 i3 I7 i8 I9 i16 !2 !4".split()]
BAD_OPTIONS = "z i33 !3 !0 c99999999999 ? 5".split()


class Inputs(random.Random):
    """Makes random expressions of Lua."""

    def number(self) -> str:
        edge = f"{self.choice('+-').strip('+')}2^{self.choice([0, 5, 7, 8, 15, 16, 31, 32, 53, 62])}"
        return self.choice([f"{edge}+({self.randint(-1, 1)})", repr(self.uniform(-300, 300)), "0.5", "0", "3"])

    def text(self, alphabet: bytes = bytes(range(256)), lengths: tuple[int, ...] = (0, 1, 3, 8, 31, 32, 256)) -> str:
        return "'" + "".join(f"\\{byte}" for byte in self.choices(alphabet, k=self.choice(lengths))) + "'"

    def options(self) -> list[str]:
        return [self.choice(BAD_OPTIONS if self.random() < 0.03 else OPTIONS) for _ in range(self.randint(0, 6))]

    def value(self, max_keys: int, depth: int = 0) -> str:
        kind = self.randrange(7 if depth < 2 else 4)
        if kind < 3:
            return self.text() if kind == 0 else self.number()
        if kind == 3:
            return self.choice("true false type 1/0 -1/0 1e300 2^63 -2^63 1e-40".split())
        if kind == 4:
            keys = ["'a'", "'b'", "2", "0", "-1", "1.5", "true", *map(str, range(10, 30))]
            chosen = self.sample(keys, self.choice([1, max_keys]))
            return "{" + ",".join(f"[{key}]={self.value(max_keys, 2)}" for key in chosen) + "}"
        length = self.choice([0, 1, 2, 3] if depth else [2, 15, 16])
        return "{" + ",".join(self.value(max_keys, depth + 1) for _ in range(length)) + "}"

    def struct_pack(self) -> str:
        options = self.options()
        fields = [option for option in options if option[0].isalpha() and option != "x"]
        values = [self.text() if field[0] in "cs" else self.number() for field in fields]
        if values and self.random() < 0.2:
            values[-1:] = self.choice([[], ["{}"], ["'12'"], ["'x'"], ["1234"], ["true"]])
        return f"struct.pack({', '.join([repr(''.join(options)), *values])})"

    def struct_unpack(self) -> str:
        data = self.text(self.choice([bytes(range(256)), b"\0\1\2\377"]), (0, 5, 40, 40, 100))
        return f"struct.unpack('{''.join(self.options())}', {data}{self.choice(['', '', ', 2', ', 0', ', 41'])})"

    def struct_size(self) -> str:
        return f"struct.size('{''.join(self.options())}')"

    def cmsgpack_pack(self) -> str:
        return f"cmsgpack.pack({', '.join(self.value(max_keys=1) for _ in range(self.randint(0, 3)))})"

    def cmsgpack_maps(self) -> str:
        """The order of a map's keys is not defined."""
        packed = f"cmsgpack.pack({self.value(max_keys=self.choice([2, 15, 16]))})"
        return f"sorted({packed}:sub(1, #{packed} < 4000 and -1 or 0)), cmsgpack.unpack({packed})"

    def cmsgpack_unpack(self) -> str:
        tags = bytes([0, 0, 0, 1, 2, 0x7F, 0x80, 0x81, 0x90, 0x92, 0xA0, 0xA2, 0xE0, 0xFF] * 4) + bytes(range(192, 224))
        data, offset, limit = self.text(tags, (0, 1, 3, 6, 12)), self.randint(-1, 4), self.randint(0, 3)
        calls = [f"unpack({data})", f"unpack_one({data}, {offset})", f"unpack_limit({data}, {limit}, {offset})"]
        return f"cmsgpack.{self.choice(calls)}"


@pytest.fixture(scope="module")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[redis.Redis, redis.Redis]]:
    with small_node() as node, real_redis(tmp_path_factory.mktemp("redis")) as port:
        yield connect(node), redis.Redis(port=port)


def assert_equal_outcomes(servers: tuple[redis.Redis, redis.Redis], expression: str) -> object:
    ours, theirs = (outcome(server, f"{SHOW} return all({expression})") for server in servers)
    assert ours == theirs, expression
    return ours


@pytest.mark.parametrize(
    "make",
    [
        Inputs.struct_pack,
        Inputs.struct_unpack,
        Inputs.struct_size,
        Inputs.cmsgpack_pack,
        Inputs.cmsgpack_maps,
        Inputs.cmsgpack_unpack,
    ],
)
def test_random_inputs(servers: tuple[redis.Redis, redis.Redis], make: Callable[[Inputs], str]) -> None:
    inputs = Inputs(SEED)
    outcomes = [assert_equal_outcomes(servers, make(inputs)) for _ in range(COUNT)]
    assert sum(isinstance(found, bytes) for found in outcomes) > COUNT / 4, "too many inputs are errors"


@pytest.mark.parametrize(
    "expression",
    [
        "struct.pack('Bc0I', 3, 'id0', '2'), struct.unpack('Bc0I', '\\3id0\\2\\0\\0\\0')",
        "struct.pack('>dLL', 1 / 0, 2 ^ 63, -2 ^ 63)",
        "struct.unpack('d', ('\\255'):rep(8))",
        "struct.pack()",
        "struct.unpack('b')",
        "cmsgpack.unpack('\\207' .. ('\\255'):rep(8))",
        "cmsgpack.unpack('\\129\\192\\1')",
        "cmsgpack.unpack('\\221\\255\\255\\255\\255')",
        "cmsgpack.unpack({})",
        "cmsgpack.pack(nil, {1, nil, nil}, {[1] = 1, [2] = 2})",
        "cmsgpack.pack(('a'):rep(65535)):sub(1, 9), cmsgpack.pack(('a'):rep(65536)):sub(1, 9)",
        "cmsgpack.pack((function() local cycle = {} cycle[1] = cycle return cycle end)())",
    ],
)
def test_edge_cases(servers: tuple[redis.Redis, redis.Redis], expression: str) -> None:
    assert_equal_outcomes(servers, expression)


def test_a_map_is_packed_in_the_order_of_its_keys(servers: tuple[redis.Redis, redis.Redis]) -> None:
    packed = outcome(servers[0], "return cmsgpack.pack({d = 4, b = 2, e = 5, a = 1, c = 3})")
    assert packed == b"\x85\xa1a\1\xa1b\2\xa1c\3\xa1d\4\xa1e\5"
