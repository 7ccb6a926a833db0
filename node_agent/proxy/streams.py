"""Ends a visitor's open requests, event streams and WebSockets when the gate would no longer admit her. Does no I/O.

A process that a reload has replaced still serves its streams, but its runtime API is closed. So the agent keeps a file
for each session in the chroot, which all processes share, and a Lua filter reads it while a stream lasts. The chroot is
on a tmpfs, so reading never blocks."""

from collections.abc import Iterator

from node_agent.proxy.lua import NEVER

DIRECTORY = "sessions"
"""The directory in the chroot. Each file lists the ids of the routes that refuse its session, one per line."""
PERIOD = 2
"""Seconds between checks of one stream."""
FILTER = "filter lua.session"
"""The line for the backend of a route with `sign_in`, whose rules set `txn.watched` to the visitor's entry."""

_SCRIPT_NAME = "session.lua"
_SCRIPT = rf"""-- Ends a stream once its session has ended, or its route refuses that session.
local PERIOD, ENOENT = {PERIOD}, 2

local Session = {{id = "session", flags = filter.FLT_CFG_FL_HTX}}
Session.__index = Session

local function is_admitted(txn, now)
  local limit, name = txn:get_var("txn.watched"):match("^(%d+)|.*|(%x+)$")
  if now >= tonumber(limit) then return false end
  local file, _, errno = io.open("/{DIRECTORY}/" .. name)
  if not file then return errno ~= ENOENT end
  local refusing = file:read("a")
  file:close()
  return not ("\n" .. refusing):find("\n" .. txn:get_var("txn.route") .. "\n", 1, true)
end

function Session:new()
  return setmetatable({{due = core.now().sec + PERIOD}}, Session)
end

function Session:has_ended(txn)
  local now = core.now().sec
  if now < self.due then return false end
  if not is_admitted(txn, now) then return true end
  self.due = now + PERIOD
  return false
end

function Session:http_headers(txn, message)
  if not txn:get_var("txn.watched") then return end
  if self:has_ended(txn) then return filter.ERROR end
  if not message:is_resp() then self.upgrade = txn.f:req_hdr_cnt("upgrade") > 0 end
  -- Most messages are complete by now, and are spared the calls for their data.
  if self.upgrade or not message:eom() then filter.register_data_filter(self, message.channel) end
end

function Session:http_payload(txn, data)
  if self:has_ended(txn) then
    -- This callback cannot return an error. `done` drops the data and raises, with a code that would count as bytes
    -- to forward, on which HAProxy spins.
    pcall(txn.done, txn)
    return 0
  end
  -- The timer calls this function for a silent stream too.
  if data:is_resp() then filter.wake_time(PERIOD * 1000) end
end

function Session:http_end(txn, data)
  if data:is_resp() then filter.wake_time({NEVER}) end
end

Session.tcp_payload = Session.http_payload -- a WebSocket
Session.end_analyze = Session.http_end

core.register_filter("session", Session, function(session) return session end)
"""

FILES = {_SCRIPT_NAME: _SCRIPT}


def load() -> Iterator[str]:
    """Yield the global setting that loads the filter."""
    yield f"lua-load-per-thread {_SCRIPT_NAME}"
