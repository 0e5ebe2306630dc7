-- Defines the globals that compute functions have beside those of scripts. They reach the data by ordinary commands,
-- so permissions and distributed transactions apply as they do to `redis.call`.
local host = ...
local read, to_json, call = host.read, host.to_json, redis.call
local error, setmetatable, type, unpack, min = error, setmetatable, type, unpack, math.min

-- Pages double in size, so a function that stops early has parsed few items in vain.
local FIRST_PAGE, LARGEST_PAGE = 8, 128

-- A missing global is no error here, unlike in scripts: `item = next_item()` removes `item` at the end of the range.
local inherited = {
    __index = function(globals, name)
        local value = rawget(_G, name)
        globals[name] = value
        return value
    end,
}

local function check_range_key(range_key)
    if type(range_key) ~= 'string' then
        error('the range key must be a string, not ' .. type(range_key), 3)
    end
end

-- Returns the globals of one call, and the function that makes it.
return function(script, key, options, after, left)
    local globals, path = {}, key .. '/'
    local page, at, size, has_more, hlc = {}, 0, FIRST_PAGE, true, nil

    local function turn_page()
        local count = min(size, left)
        if after then
            page, hlc, has_more = read('ITEM.RANGE', key, 'LIMIT', count, 'AFTER', after, unpack(options))
        else
            page, hlc, has_more = read('ITEM.RANGE', key, 'LIMIT', count, unpack(options))
        end
        at, size = 0, min(2 * size, LARGEST_PAGE)
    end

    local function complete(item, version)
        item.partition_key, item.storage_key, item.hlc = key, path .. item.range_key, version
        return item
    end

    -- A change of another item than the current one may outdate the rest of the page.
    local function changed(range_key)
        if range_key ~= after then
            page, size, has_more = {}, 1, true
        end
    end

    function globals.next_item()
        if not page[at + 1] and has_more and left > 0 then
            turn_page()
        end
        local item = page[at + 1]
        if not item then
            return nil
        end
        at, after, left = at + 1, item.range_key, left - 1
        return complete(item, hlc)
    end

    function globals.get_item(range_key)
        check_range_key(range_key)
        local items, version = read('ITEM.GET', key, range_key)
        return items[1] and complete(items[1], version)
    end

    function globals.put_item(range_key, value, seconds)
        check_range_key(range_key)
        if value == nil then
            error('put_item needs a value', 2)
        elseif type(value) ~= 'string' then
            value = to_json(value)
        end
        if seconds then
            call('ITEM.PUT', key, range_key, value, 'EX', seconds)
        else
            call('ITEM.PUT', key, range_key, value, 'KEEPTTL')
        end
        changed(range_key)
    end

    function globals.delete_item(range_key)
        check_range_key(range_key)
        changed(range_key)
        return call('ITEM.DEL', key, range_key) == 1
    end

    return setmetatable(globals, inherited), function()
        return to_json((script()))
    end
end
