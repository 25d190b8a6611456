-- Does for a route what Envoy cannot: authentication, and redirects and rewrites with nginx's variables.
-- `routescript.py` passes the tasks of each route as the filter's context.

local AUTH_TIMEOUT_MS = 60000
local MAX_REMEMBERED = 10000
local SENDER = "nginx-ingress-controller"
local METADATA = "steersman"
local NOT_COPIED = { [":method"] = true, [":path"] = true, [":authority"] = true, [":scheme"] = true,
  ["content-length"] = true, ["transfer-encoding"] = true, ["connection"] = true, ["upgrade"] = true, ["expect"] = true }
-- The responses to which nginx's add_header applies.
local GETS_COOKIES = { ["200"] = true, ["201"] = true, ["204"] = true, ["206"] = true, ["301"] = true, ["302"] = true,
  ["303"] = true, ["304"] = true, ["307"] = true, ["308"] = true }

-- Variables ---------------------------------------------------------------------------------------------------------

local function escape(text, pattern)
  return (text:gsub(pattern, function(char) return string.format("%%%02X", char:byte()) end))
end

local function without_port(host)
  return (host:gsub(":%d+$", ""))
end

local function field(text, separator, name)
  for key, value in text:gmatch("%s*([^=" .. separator .. "]+)=([^" .. separator .. "]*)") do
    if key:lower() == name then return value end
  end
end

-- A text with the request's variables, which `control/steersman_control/ingress/nginx/variables.py` lists.
local function expand(template, headers)
  if not template:find("$", 1, true) then return template end
  local uri, scheme = headers:get(":path"), headers:get("x-forwarded-proto")
  local path, query = uri:match("^([^?]*)%??(.*)$")
  local host, best_host = headers:get(":authority"), headers:get("x-forwarded-host")
  local port, id = headers:get("x-forwarded-port"), headers:get("x-request-id")
  local values = {
    scheme = scheme, pass_access_scheme = scheme, server_port = port, pass_port = port, req_id = id, request_id = id,
    host = without_port(host):lower(), http_host = host, best_http_host = best_host,
    best_host = without_port(best_host or host), remote_addr = headers:get("x-real-ip"),
    request_method = headers:get(":method"), request_uri = uri, escaped_request_uri = escape(uri, "[^%w%-%._~]"),
    uri = path, args = query, query_string = query, is_args = query ~= "" and "?" or "",
    and_args = query ~= "" and "&" .. query or "",
  }
  return (template:gsub("%${?([%w_]+)}?", function(name)
    local family, key = name:match("^(%l+)_(.+)$")
    local value = values[name]
      or family == "http" and headers:get((key:gsub("_", "-")))
      or family == "arg" and field(query, "&", key)
      or family == "cookie" and field(headers:get("cookie") or "", ";", key)
    return escape(value or "", "[%c ]")
  end))
end

-- Authentication ----------------------------------------------------------------------------------------------------

-- The credentials that were right, for the time when the agent is unavailable.
local remembered, count = {}, 0

local function remember(credentials)
  if remembered[credentials] then return end
  if count >= MAX_REMEMBERED then remembered, count = {}, 0 end
  remembered[credentials], count = true, count + 1
end

-- Envoy gives a repeated header as a table.
local function values_of(header)
  return type(header) == "table" and header or { header }
end

local function signin_url(server, headers)
  local url = server.signin
  if not url:find("[?&]" .. server.parameter:gsub("%p", "%%%0") .. "=") then
    local separator = url:find("?", 1, true) and "&" or "?"
    url = url .. separator .. server.parameter .. "=${scheme}://${http_host}${escaped_request_uri}"
  end
  return expand(url, headers)
end

local function question(server, headers)
  local request = {}
  for name, value in pairs(headers) do
    if not NOT_COPIED[name] then
      request[name] = request[name] or {}
      table.insert(request[name], value)
    end
  end
  local uri, host = headers:get(":path"), headers:get(":authority")
  request[":method"] = server.method
  request[":path"] = expand(server.path, headers)
  request[":authority"] = server.host ~= "" and server.host or host
  request["x-original-url"] = (headers:get("x-forwarded-proto") or "http") .. "://" .. host .. uri
  request["x-original-uri"] = uri
  request["x-original-method"] = headers:get(":method")
  request["x-sent-from"] = SENDER
  request["x-auth-request-redirect"] = (server.redirect or "") ~= "" and expand(server.redirect, headers) or uri
  return request
end

local function admit(handle, server, answer)
  local headers = handle:headers()
  for _, name in pairs(server.forward) do
    headers:remove(name)
    if answer[name] then headers:add(name, table.concat(values_of(answer[name]), ", ")) end
  end
  if answer["set-cookie"] then
    local metadata = handle:streamInfo():dynamicMetadata()
    metadata:set(METADATA, "cookies", table.concat(values_of(answer["set-cookie"]), "\n"))
    metadata:set(METADATA, "always", server.always == true)
  end
end

local function deny(handle, server, answer, body)
  local status = answer[":status"]
  if status == "401" and server.signin ~= "" then
    local location = signin_url(server, handle:headers())
    return handle:respond({ [":status"] = "302", location = location, ["set-cookie"] = answer["set-cookie"] }, "")
  end
  if status ~= "401" and status ~= "403" then
    return handle:respond({ [":status"] = server.passwords and "503" or "500" }, "")
  end
  handle:respond({ [":status"] = status, ["www-authenticate"] = answer["www-authenticate"],
    ["content-type"] = answer["content-type"], ["set-cookie"] = server.always and answer["set-cookie"] or nil }, body or "")
end

-- Whether a server admits the request. If not, the request has been answered.
local function passes(handle, server)
  if server.host == "" and handle:headers():get("x-sent-from") == SENDER then
    -- The proxy asks itself, and the auth server's path needs authentication too. That would never end.
    handle:respond({ [":status"] = "500" }, "")
    return false
  end
  local credentials = server.passwords and server.path .. (handle:headers():get("authorization") or "")
  local options = { timeout_ms = AUTH_TIMEOUT_MS, return_duplicate_headers = true, send_xff = false }
  local answer, body = handle:httpCall(server.cluster, question(server, handle:headers()), "", options)
  local status = tonumber(answer[":status"])
  if credentials and status >= 500 and not answer["x-secret-missing"] and remembered[credentials] then return true end
  if status >= 200 and status < 300 then
    if credentials then remember(credentials) end
    admit(handle, server, answer)
    return true
  end
  if credentials then remembered[credentials] = nil end
  deny(handle, server, answer, body)
  return false
end

-- Envoy's entry points ----------------------------------------------------------------------------------------------

function envoy_on_request(handle)
  local tasks = handle:filterContext()
  local location, uri, query = tasks:get("location"), tasks:get("uri"), tasks:get("query")
  if location then
    return handle:respond({ [":status"] = tasks:get("status"), location = expand(location, handle:headers()) }, "")
  end
  local servers = tasks:get("questions") or {}
  for _, server in ipairs(servers) do
    if not passes(handle, server) then return end
  end
  local headers = handle:headers()
  if servers[1] and servers[1].passwords and not (servers[2] and servers[2].sets_authorization) then
    headers:remove("authorization")
  end
  if uri then headers:replace(":path", expand(uri, headers)) end
  if query then
    local path, own = headers:get(":path"):match("^([^?]*)%??(.*)$")
    local moved = query == "move" and own ~= "" and "&" .. escape(own, "[?]") or ""
    headers:replace(":path", moved .. " " .. path)
  end
end

function envoy_on_response(handle)
  local headers = handle:headers()
  if handle:filterContext():get("default_port") and headers:get("location") then
    headers:replace("location", (headers:get("location"):gsub("^(%a+://[^/]-):%d+/", "%1/")))
  end
  local auth = handle:streamInfo():dynamicMetadata():get(METADATA)
  if auth and (auth.always or GETS_COOKIES[headers:get(":status")]) then
    for cookie in auth.cookies:gmatch("[^\n]+") do headers:add("set-cookie", cookie) end
  end
end
