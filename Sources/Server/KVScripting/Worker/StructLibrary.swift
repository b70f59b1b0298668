/// Redis' library `struct`, with the sizes and the byte order of x86-64. It follows `luaPackingSupport`.
let luaStruct = #"""
    local sizes = {b = 1, B = 1, h = 2, H = 2, i = 4, I = 4, l = 8, L = 8, T = 8, f = 4, d = 8, x = 1, c = 1, s = 0}
    local forms = {b = "i", B = "u", h = "i", H = "u", i = "i", I = "u", l = "i", L = "u", T = "u", f = "f", d = "f"}

    -- Returns an iterator over the fields of a format. It takes the offset at which the previous field has ended, and
    -- returns a field's option, its size, the padding before it, and whether it is big-endian.
    local function fields(format, skips_unknown_letters)
      local position, alignment, is_big_endian = 1, 1, false
      format = format:match("^[^%z]*")

      local function number_or(default)
        local digits = format:match("^%d+", position)
        if not digits then return default end
        position = position + #digits
        if tonumber(digits) >= 2 ^ 31 then fail("integral size overflow") end
        return tonumber(digits)
      end

      return function(offset)
        while position <= #format do
          local option = format:sub(position, position)
          local size = sizes[option]
          position = position + 1
          if option == "c" then return option, number_or(size), 0 end
          if option == "i" or option == "I" then
            size = number_or(size)
            if size > 32 then fail("integral size %d is larger than limit of 32", size) end
          end
          if size then
            local unit = math.min(size, alignment)
            local padding = unit > 0 and bit.band(unit - bit.band(offset, unit - 1), unit - 1) or 0
            return option, size, padding, is_big_endian
          elseif option == "<" or option == ">" then
            is_big_endian = option == ">"
          elseif option == "!" then
            alignment = number_or(8)
            if alignment == 0 or bit.band(alignment, alignment - 1) ~= 0 then
              fail("alignment %d is not a power of 2", alignment)
            end
          elseif option ~= " " and not (skips_unknown_letters and option:find("%w")) then
            bad_argument(1, "invalid format option '" .. option .. "'")
          end
        end
      end
    end

    local struct = {}

    function struct.pack(...)
      local arguments, count = {...}, select("#", ...)
      local next_field = fields(checked("string", arguments[1], 1, count))
      local parts, offset, position = {}, 0, 1
      while true do
        local option, size, padding, is_big_endian = next_field(offset)
        if not option then return table.concat(parts) end
        local part = "\0"
        if option ~= "x" then
          position = position + 1
          -- Redis reports the first missing value as nil.
          part = checked(forms[option] and "number" or "string", arguments[position], position, count + 1)
        end
        if forms[option] then
          part = encode_number(part, forms[option], size, is_big_endian)
        elseif option == "s" then
          part = part .. "\0"
        elseif option == "c" and size > 0 then
          if #part < size then bad_argument(position + 1, "string too short") end
          part = part:sub(1, size)
        end
        parts[#parts + 1] = padding > 0 and ("\0"):rep(padding) .. part or part
        offset = offset + padding + #part
      end
    end

    function struct.unpack(...)
      local given, format, data, start = select("#", ...), ...
      local next_field = fields(checked("string", format, 1, given))
      data = checked("string", data, 2, given)
      local values, count, offset = {}, 0, start == nil and 0 or whole(checked("number", start, 3, given)) - 1
      if offset == -1 then bad_argument(3, "offset must be 1 or greater") end
      -- Redis checks the offset even before an option that reads nothing.
      if offset > #data and tostring(format):find("^[^%ziIc]") then bad_argument(2, "data string too short") end
      while true do
        local option, size, padding, is_big_endian = next_field(offset)
        if not option then break end
        offset = offset + padding
        local function require_data()
          if not (offset >= 0 and size >= 0 and offset + size <= #data) then
            bad_argument(2, "data string too short")
          end
        end
        require_data()
        if option == "c" and size == 0 then
          size = count > 0 and tonumber(values[count]) or fail("format 'c0' needs a previous size")
          size, count = whole(size), count - 1
          require_data()
        elseif option == "s" then
          size = (data:find("\0", offset + 1, true) or fail("unfinished string in data")) - offset
        end
        if option ~= "x" then
          local bytes = data:sub(offset + 1, offset + size - (option == "s" and 1 or 0))
          count = count + 1
          values[count] = forms[option] and decode_number(bytes, forms[option], is_big_endian) or bytes
        end
        offset = offset + size
      end
      values[count + 1] = offset + 1
      return unpack(values, 1, count + 1)
    end

    function struct.size(...)
      local next_field, offset = fields(checked("string", (...), 1, select("#", ...)), true), 0
      while true do
        local option, size, padding = next_field(offset)
        if not option then return offset end
        if option == "s" then bad_argument(1, "option 's' has no fixed size") end
        if option == "c" and size == 0 then bad_argument(1, "option 'c0' has no fixed size") end
        offset = offset + padding + size
      end
    end

    return exported(struct)
    """#
