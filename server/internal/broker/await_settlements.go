package broker

// AwaitSettlements returns when all messages that have left their queues so far are logged as gone, and that is safe. If the disk has no
// room even for those records, it returns at once: they are written as soon as there is.
func (b *Broker) AwaitSettlements() error {
	if written, err := b.journal.awaitUnlessFull(); !written {
		return err
	}
	return b.AwaitAllSafe()
}
