import CLuaJIT
import KVRedis

/// The start of `luaStruct` and `luaMessagePack`. Both are written in Lua, so the limits of a script cover them.
let luaPackingSupport = #"""
    local encode_number, decode_number = ...

    local function fail(format, ...) error(format:format(...), 0) end

    -- The name of the library function that is running.
    local running

    local function bad_argument(position, problem) fail("bad argument #%d to '%s' (%s)", position, running, problem) end

    -- Returns an argument as a "number" or a "string", converted as Lua's own functions do it.
    local function checked(wanted, value, position, count)
      if type(value) == "number" and wanted == "string" then return tostring(value) end
      local result = type(value) == "string" and wanted == "number" and tonumber(value) or value
      if type(result) == wanted then return result end
      bad_argument(position, wanted .. " expected, got " .. (position > count and "no value" or type(value)))
    end

    local function whole(number) return number < 0 and math.ceil(number) or math.floor(number) end

    local function rethrow(succeeded, ...)
      if succeeded then return ... end
      -- In Redis this error comes from Lua itself, and has no line.
      error((...), tostring((...)):find("^table index") and 0 or 2)
    end

    -- Makes the errors of a library's functions name the line of the script.
    local function exported(functions)
      local library = {}
      for name, body in pairs(functions) do
        library[name] = function(...)
          running = name
          return rethrow(pcall(body, ...))
        end
      end
      return library
    end

    """#

/// Conversions between Lua's numbers and their binary forms. A form is "u" for an unsigned integer, "i" for a signed
/// one, and "f" for IEEE 754.
extension LuaStack {
    /// Implements `encode_number(number, form, size, is_big_endian)`. An integer keeps the low bytes of the number's
    /// 64-bit form, and is padded with zeros. `size` is at most 32.
    func encodeNumber() -> Int32 {
        let number = lua_tonumber(state, 1)
        let size = Int(lua_tointeger(state, 3))
        let whole = number.rounded(.towardZero)
        let bits: UInt64
        if bytes(at: 2).spells("f") {
            bits = size == 4 ? UInt64(Float(number).bitPattern) : number.bitPattern
        } else {
            // C leaves a number that does not fit undefined. These are the results of Redis on x86-64.
            bits = UInt64(exactly: whole) ?? (whole > 0 ? 0 : UInt64(bitPattern: Int64(exactly: whole) ?? .min))
        }
        var encoded = (0..<size).map { UInt8(truncatingIfNeeded: bits >> (8 * $0)) }
        if lua_toboolean(state, 4) != 0 { encoded.reverse() }
        encoded.withUnsafeBytes { push($0) }
        return 1
    }

    /// Implements `decode_number(bytes, form, is_big_endian)`. Only the low 8 bytes of an integer count.
    func decodeNumber() -> Int32 {
        let encoded = bytes(at: 1)
        let form = bytes(at: 2)
        let bigEndian = lua_toboolean(state, 3) != 0 ? Array(encoded) : Array(encoded.reversed())
        let bits = bigEndian.reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
        let unusedBits = 64 - 8 * min(8, encoded.count)
        let number =
            switch form {
            case "f" where encoded.count == 4: Double(Float(bitPattern: UInt32(bits)))
            case "f": Double(bitPattern: bits)
            case "i": Double(Int64(bitPattern: bits << unusedBits) >> unusedBits)
            default: Double(bits)
            }
        // LuaJIT keeps its other types in the payloads of NaNs, so a script must not choose one.
        lua_pushnumber(state, number.isNaN ? .nan : number)
        return 1
    }
}
