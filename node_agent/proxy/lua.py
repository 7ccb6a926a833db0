"""Loads Lua scripts, and has those with which HAProxy 2.6 can respond to a request whose body is still arriving."""

from collections.abc import Iterator

from node_agent.proxy import maintenance

NEVER = 20 * 86_400_000
"""Milliseconds for a filter's timer that is no longer needed. Lua cannot clear one, and HAProxy spins if it expires."""

TOO_LARGE = r"""-- Answers 413, then discards the body for up to 30 seconds. Before HAProxy 3.0, `deny` closes the
-- connection with the body unread, and the resulting TCP reset can destroy the response.
core.register_service("too_large", "http", function(applet)
  local text, deadline = "The request body is too large.\n", core.now().sec + 30
  applet:set_status(413)
  applet:add_header("content-type", "text/plain")
  applet:add_header("content-length", #text)
  applet:start_response()
  applet:send(text)
  while core.now().sec < deadline and #applet:receive(16384) > 0 do end
end)
"""

LINGER = """-- Keeps a connection open for a second or two if its request was not read to the end. Otherwise the sender
-- would fail on writing, before it has read the response.
local Linger = {id = "linger", flags = filter.FLT_CFG_FL_HTX}
Linger.__index = Linger

function Linger:new()
  return setmetatable({}, Linger)
end

function Linger:start_analyze(txn, channel)
  if not channel:is_resp() then filter.register_data_filter(self, channel) end
end

-- Without this callback, HAProxy 3.0 stops forwarding the body.
function Linger:http_payload(txn, message) end

function Linger:http_end(txn, message)
  if not message:is_resp() then self.complete = true end
end

function Linger:end_analyze(txn, channel)
  if self.complete or not channel:is_resp() then return filter.CONTINUE end
  self.deadline = self.deadline or core.now().sec + 2
  if core.now().sec >= self.deadline then return filter.CONTINUE end
  filter.wake_time(500)
  return filter.WAIT
end

core.register_filter("linger", Linger, function(linger) return linger end)
"""

PAUSE = f"""-- Holds back a large body for a moment after its first bytes, so that a task can refuse it.
-- If the task closes the connection and a write fails, HAProxy before 3.0 no longer reads the response.
local LARGE, MILLISECONDS = 1048576, 200
local Pause = {{id = "pause", flags = filter.FLT_CFG_FL_HTX}}
Pause.__index = Pause

function Pause:new()
  return setmetatable({{}}, Pause)
end

function Pause:http_headers(txn, message)
  if not message:is_resp() and (txn.f:req_hdr_val("content-length") or 0) > LARGE then
    filter.register_data_filter(self, message.channel)
  end
end

function Pause:http_payload(txn, message)
  local time = core.now()
  local now = time.sec * 1000 + time.usec // 1000
  if not self.deadline then
    self.deadline = now + MILLISECONDS
  elseif now < self.deadline then
    filter.wake_time(self.deadline - now)
    return 0
  end
  filter.wake_time({NEVER})
end

function Pause:end_analyze(txn, channel)
  filter.wake_time({NEVER})
end

core.register_filter("pause", Pause, function(pause) return pause end)
"""

FILES = {
    "too_large.lua": TOO_LARGE,
    "linger.lua": LINGER,
    "pause.lua": PAUSE,
    "maintenance.lua": maintenance.SCRIPT,
}


def load() -> Iterator[str]:
    """Yield the global settings that load the scripts."""
    # The scripts read no boolean samples, but newer versions warn without this setting, and older ones refuse it.
    yield from (".if version_atleast(3.2)", "tune.lua.bool-sample-conversion normal", ".endif")
    yield from (f"lua-load-per-thread {name}" for name in FILES)
