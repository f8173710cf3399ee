package state

// LockQueues takes the state lock. Release it with [Host.UnlockAndDispatch], or with [Host.UnlockQuiet] after only reading.
func (h *Host) LockQueues() { h.stateLock.Lock() }

// UnlockAndDispatch releases the state lock through the leader, which first makes any deliveries that have become possible.
func (h *Host) UnlockAndDispatch() { h.leader.UnlockAndDispatch() }

// UnlockQuiet releases the state lock without dispatching. The caller must have scheduled no work.
func (h *Host) UnlockQuiet() { h.stateLock.Unlock() }
