package amqp1

// At max-stored-bytes publishers lose their credit, as in an alarm, and the connection is still read.

const (
	// leastCredit is the credit of a publisher whose virtual host is almost full.
	leastCredit = 8
	// assumedSize stands for the size of a publisher's messages until it has sent one.
	assumedSize = 64 << 10
)

// creditForRoom lowers a publisher's credit to the number of messages that the virtual host has room for. Messages that are on their way
// when the credit is withdrawn must be taken.
func (l *link) creditForRoom(credit uint32) uint32 {
	fit := l.session.conn.Client.Quota.StorageRoom() / int64(max(l.publisher.size, 1))
	return uint32(min(int64(credit), max(fit, leastCredit)))
}

// checkStorage withdraws or renews the publishers' credit, and stops reading a client that goes on publishing.
func (c *conn) checkStorage() error {
	if c.storageFull && c.overLimit > alarmTolerance {
		if err := c.AwaitStorage(c.flush, func() bool { return false }); err != nil {
			return err
		}
	}
	if full := c.Client.Quota.StorageFull(); full != c.storageFull {
		c.storageFull, c.overLimit = full, 0
		c.renewCredit()
	}
	if c.storageFull && c.publishers > 0 {
		c.PollStorage()
	}
	return nil
}
