// Package remote is the commands' one client for a broker's management API, at a URL or at the socket in a data folder. Package choice
// decides which broker that is.
//
// [Broker.Do] and [Broker.Stream] send any request. [Broker.Runner] has the leader of a raft group answer a query from its own folder, so
// filters run beside the data. The broker decides which queues the query may read. The package starts no goroutines.
//
//	broker, err := remote.At("https://ann:secret@broker:15671")
//	err = broker.Runner(time.Now())(ctx, query, emit)
package remote
