package broker

import "github.com/millrace-mq/millrace/server/internal/state"

// Settlements take effect after the batch that they are flushed or committed with. The batch is told which deduplication keys they
// free. Otherwise a job's next run would be dropped as a duplicate of the run that has just been acked.

// freeReservedKeys tells a batch about the session's reserved settlements.
func (s *Session) freeReservedKeys(batch *state.Batch) {
	if batch.WantsFreedKeys() {
		s.connection.vhost.LockQueues()
		defer s.connection.vhost.UnlockQuiet()
		s.KeysFreedByCommit(batch.FreeKey)
	}
}

// freeStagedKeys tells the connection's batch about the settlements that were staged since the last call.
func (c *Connection) freeStagedKeys() {
	if !c.batch.WantsFreedKeys() {
		return
	}
	c.vhost.LockQueues()
	defer c.vhost.UnlockQuiet()
	for i := len(c.settles) - 1; i >= 0 && !c.settles[i].keysFreed; i-- {
		s := &c.settles[i]
		if s.keysFreed = true; s.session.tx == nil {
			s.session.KeysFreedBy(s.tag, s.multiple, s.outcome, c.batch.FreeKey)
		}
	}
}
