-- Made by the Orb agent; changes are overwritten.
local known = {}

local function now()
  local at = core.now()
  return at.sec + at.usec / 1000000
end

local function is_served(name, is_called)
  local one = known[name]
  if not one then
    one = { looked = 0, said = 0, served = false }
    known[name] = one
  end
  local at = now()
  if one.served or at < one.looked or at - one.looked >= 0.05 then
    one.served = tonumber(core.backends[name]:get_stats().act) > 0
    one.looked = at
  end
  if is_called and not one.served and (at < one.said or at - one.said >= 1) then
    core.log(core.info, "waiting " .. name)
    one.said = at
  end
  return one.served
end

local function wait(txn, key, seconds, is_called)
  local name = txn.f:be_name()
  if is_served(name, is_called) then
    return
  end
  if is_called and txn.f:be_conn(name) > 1000 then
    txn:set_var("txn.refused", "1000 others wait for its first task already")
    return
  end
  local before = txn:get_var("sess.held")
  local till = before and tonumber(before:match("/(%d+)$")) or math.ceil(now()) + seconds
  txn:set_var("txn.held", key .. "/" .. till)
  txn:set_var("txn.refused", "who asked has left")  -- HAProxy ends this function then
  while now() < till do
    core.msleep(50 * (1 + math.floor(txn.f:be_conn(name) / 500)))
    local stops = txn.f:stopping()
    if is_served(name, is_called) or stops == 1 or stops == true then
      txn:unset_var("txn.refused")
      return
    end
  end
  txn:set_var("txn.refused", "no task of it was ready within " .. seconds .. " s")
end

core.register_action("hold", { "http-req", "tcp-req" }, function(txn, key)
  wait(txn, key, 300, true)
  return act.CONTINUE
end, 1)
core.register_action("wait", { "http-req", "tcp-req" }, function(txn, key)
  wait(txn, key, 5, false)
  return act.CONTINUE
end, 1)

core.register_fetches("has_closed", function(txn)
  return not txn.req:may_recv() and txn.f:req_len() < 90112
end)

core.register_action("settle", { "tcp-req" }, function(txn)
  local at = math.floor(now() * 1000)
  local since = txn:get_var("txn.settles") or at
  if not txn.req:may_recv() or math.abs(at - since) >= 5 then
    return act.CONTINUE
  end
  txn:set_var("txn.settles", since)
  act.wake_time(since + 5 - at)
  return act.YIELD
end, 0)

core.register_action("dropped", { "tcp-res" }, function(txn)
  if txn.req:may_recv() and not txn.res:may_recv() then
    txn:done({
      status = 502,
      reason = "Bad Gateway",
      headers = { ["content-type"] = { "text/plain" } },
      body = "The service has given no valid answer.\n",
    })
  end
  return act.CONTINUE
end, 0)
