-- Asks servers about each request of a route: one that `auth-url` names, and the agent about passwords. 2xx lets the request
-- pass, 401 sends a browser to sign in where there is a page for it, all else is the answer.

local PATIENCE_MS = 10000
local REMEMBERED = 10000
local OWN = { [":method"] = true, [":path"] = true, [":authority"] = true, [":scheme"] = true, [":status"] = true,
  ["content-length"] = true, ["transfer-encoding"] = true, ["connection"] = true, ["upgrade"] = true, ["expect"] = true }
local TOLD = { "www-authenticate", "content-type", "set-cookie", "location" }

-- Who gave the right password, for the moments when the agent is away.
local known, count = {}, 0

local function remember(who)
  if known[who] then return end
  if count >= REMEMBERED then known, count = {}, 0 end
  known[who], count = true, count + 1
end

local function escaped(text)
  return (text:gsub("[^%w%-%._~]", function(char) return string.format("%%%02X", char:byte()) end))
end

local function signin_url(asked, headers)
  local scheme = headers:get("x-forwarded-proto") or "http"
  local host, path = headers:get(":authority"), headers:get(":path")
  local variables = { host = host, http_host = host, scheme = scheme, request_uri = path,
    escaped_request_uri = escaped(path), best_http_host = host }
  local url = asked.signin:gsub("%$([%w_]+)", variables)
  if url:find("[?&]" .. asked.parameter .. "=") then return url end
  local joint = url:find("?", 1, true) and "&" or "?"
  return url .. joint .. asked.parameter .. "=" .. escaped(scheme .. "://" .. host .. path)
end

local function question(asked, headers)
  local question = {}
  for name, value in pairs(headers) do
    if not OWN[name] then question[name] = value end
  end
  local scheme, host = headers:get("x-forwarded-proto") or "http", headers:get(":authority")
  question[":method"] = asked.method
  question[":path"] = asked.path
  question[":authority"] = asked.host ~= "" and asked.host or host
  question["x-original-url"] = scheme .. "://" .. host .. headers:get(":path")
  question["x-original-method"] = headers:get(":method")
  question["x-auth-request-redirect"] = headers:get(":path")
  return question
end

-- Whether the request may pass; else it is answered.
local function passes(handle, asked)
  local headers = handle:headers()
  local who = asked.passwords and asked.path .. (headers:get("authorization") or "")
  local answer, body = handle:httpCall(asked.cluster, question(asked, headers), "", PATIENCE_MS)
  headers = handle:headers() -- the former ones are gone with the wait
  local status = tonumber(answer[":status"])
  if who and status >= 500 and known[who] then return true end
  if status >= 200 and status < 300 then
    if who then remember(who) end
    for _, name in pairs(asked.forward) do
      headers:remove(name)
      if answer[name] ~= nil then headers:add(name, answer[name]) end
    end
    return true
  end
  if who then known[who] = nil end
  if status == 401 and asked.signin ~= "" then
    handle:respond({ [":status"] = "302", ["location"] = signin_url(asked, headers) }, "")
    return false
  end
  if status ~= 401 and status ~= 403 then status = 500 end
  local told = { [":status"] = tostring(status) }
  for _, name in pairs(TOLD) do told[name] = answer[name] end
  handle:respond(told, body or "")
  return false
end

function envoy_on_request(handle)
  for _, asked in pairs(handle:filterContext():get("questions")) do
    if not passes(handle, asked) then return end
  end
end
