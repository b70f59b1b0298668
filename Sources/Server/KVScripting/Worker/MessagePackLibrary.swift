/// Redis' library `cmsgpack`: MessagePack without its binary and extension types. It follows `luaPackingSupport`.
let luaMessagePack = #"""
    -- Tables that are nested more deeply are packed as nil, which also ends a cycle.
    local max_depth = 16

    local function tagged(tag, number, form, size) return string.char(tag) .. encode_number(number, form, size, true) end

    -- The tags of a type with a length of 16 and of 32 bits are neighbours.
    local function header(length, short_tag, short_limit, tag16)
      if length < short_limit then return string.char(short_tag + length) end
      return length < 2 ^ 16 and tagged(tag16, length, "u", 2) or tagged(tag16 + 1, length, "u", 4)
    end

    local function pack_number(number)
      if number ~= math.floor(number) or number < -2 ^ 63 or number >= 2 ^ 63 then
        local fits_float = decode_number(encode_number(number, "f", 4), "f") == number
        return fits_float and tagged(0xca, number, "f", 4) or tagged(0xcb, number, "f", 8)
      end
      if number >= -32 and number < 128 then return encode_number(number, "i", 1) end
      for power = 0, 3 do
        local size = 2 ^ power
        if number >= 0 and number < 256 ^ size then return tagged(0xcc + power, number, "u", size) end
        if number < 0 and number >= -256 ^ size / 2 then return tagged(0xd0 + power, number, "i", size) end
      end
    end

    -- The length of a table whose keys are 1 to N, and otherwise nil.
    local function array_length(items)
      local count, greatest = 0, 0
      for key in next, items do
        if type(key) ~= "number" or key < 1 or key ~= math.floor(key) then return nil end
        count, greatest = count + 1, math.max(greatest, key)
      end
      return count == greatest and count or nil
    end

    local function pack(value, depth)
      local kind = type(value)
      if kind == "number" then return pack_number(value) end
      if kind == "boolean" then return value and "\195" or "\194" end
      if kind == "string" then
        return (#value >= 32 and #value < 256 and string.char(0xd9, #value) or header(#value, 0xa0, 32, 0xda)) .. value
      end
      if kind ~= "table" or depth == max_depth then return "\192" end
      local parts, length = {}, array_length(value)
      if length then
        for index = 1, length do parts[index] = pack(value[index], depth + 1) end
        return header(length, 0x90, 16, 0xdc) .. table.concat(parts)
      end
      for key, item in next, value do parts[#parts + 1] = pack(key, depth + 1) .. pack(item, depth + 1) end
      -- LuaJIT's order of a table's keys differs between processes, and scripts compare packed values.
      table.sort(parts)
      return header(#parts, 0x80, 16, 0xde) .. table.concat(parts)
    end

    -- The readers take the data and an offset, and return a value and the offset after it.
    local function read_bytes(data, offset, size)
      if offset + size > #data then fail("Missing bytes in input.") end
      return data:sub(offset + 1, offset + size), offset + size
    end

    local function read_number(data, offset, form, size)
      local bytes, rest = read_bytes(data, offset, size)
      return decode_number(bytes, form, true), rest
    end

    local read_value

    local function read_array(data, offset, length)
      local items = {}
      for index = 1, length do items[index], offset = read_value(data, offset) end
      return items, offset
    end

    local function read_map(data, offset, length)
      local items, key, item = {}, nil, nil
      for _ = 1, length do
        key, offset = read_value(data, offset)
        item, offset = read_value(data, offset)
        if key == nil or key ~= key then fail("table index is %s", key == nil and "nil" or "NaN") end
        items[key] = item
      end
      return items, offset
    end

    -- For each tag that is followed by a number: its form and size, and the reader of what it is the length of.
    local layouts = {
      [0xca] = {"f", 4}, [0xcb] = {"f", 8},
      [0xcc] = {"u", 1}, [0xcd] = {"u", 2}, [0xce] = {"u", 4}, [0xcf] = {"i", 8},
      [0xd0] = {"i", 1}, [0xd1] = {"i", 2}, [0xd2] = {"i", 4}, [0xd3] = {"i", 8},
      [0xd9] = {"u", 1, read_bytes}, [0xda] = {"u", 2, read_bytes}, [0xdb] = {"u", 4, read_bytes},
      [0xdc] = {"u", 2, read_array}, [0xdd] = {"u", 4, read_array},
      [0xde] = {"u", 2, read_map}, [0xdf] = {"u", 4, read_map},
    }

    function read_value(data, start)
      local tag, offset = data:byte(start + 1) or fail("Missing bytes in input."), start + 1
      if tag < 0x80 then return tag, offset end
      if tag < 0x90 then return read_map(data, offset, tag - 0x80) end
      if tag < 0xa0 then return read_array(data, offset, tag - 0x90) end
      if tag < 0xc0 then return read_bytes(data, offset, tag - 0xa0) end
      if tag >= 0xe0 then return tag - 256, offset end
      if tag == 0xc0 then return nil, offset end
      if tag == 0xc2 or tag == 0xc3 then return tag == 0xc3, offset end
      local layout = layouts[tag] or fail("Bad data format in input.")
      local number, rest = read_number(data, offset, layout[1], layout[2])
      if layout[3] then return layout[3](data, rest, number) end
      return number, rest
    end

    -- Returns up to `limit` values, after the offset of the rest or -1. With 0 and 0, it returns only all the values.
    local function read_values(data, limit, offset)
      if offset < 0 or limit < 0 then
        fail("Invalid request to unpack with offset of %d and limit of %d.", offset, #data)
      end
      if offset > #data then fail("Start offset %d greater than input length %d.", offset, #data) end
      local reads_all, values, count = limit == 0 and offset == 0, {}, 0
      while offset < #data and (reads_all or count < limit) do
        count = count + 1
        values[count], offset = read_value(data, offset)
      end
      if reads_all then return unpack(values, 1, count) end
      return offset == #data and -1 or offset, unpack(values, 1, count)
    end

    local function integer(value, position, count) return whole(checked("number", value, position, count)) end

    local cmsgpack = {}

    function cmsgpack.pack(...)
      local values, count = {...}, select("#", ...)
      if count == 0 then bad_argument(0, "MessagePack pack needs input.") end
      for index = 1, count do values[index] = pack(values[index], 0) end
      return table.concat(values)
    end

    function cmsgpack.unpack(...) return read_values(checked("string", (...), 1, select("#", ...)), 0, 0) end

    function cmsgpack.unpack_one(...)
      local count, data, offset = select("#", ...), ...
      offset = integer(offset or 0, 2, count)
      return read_values(checked("string", data, 1, count), 1, offset)
    end

    function cmsgpack.unpack_limit(...)
      local count, data, limit, offset = select("#", ...), ...
      limit, offset = integer(limit, 2, count), integer(offset or 0, 3, count)
      return read_values(checked("string", data, 1, count), limit, offset)
    end

    return exported(cmsgpack)
    """#
