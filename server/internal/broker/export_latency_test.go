package broker

// AwaitAppend returns when nobody holds the log's append lock.
func (b *Broker) AwaitAppend() { b.log.Barrier() }

// Stating is how many files of the log begin with a topology snapshot.
func (b *Broker) Stating() int { return len(b.log.Segments()) - b.Continuing() }
