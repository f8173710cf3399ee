// Package remote is the commands' one client for a broker's management API, at a URL or at the socket in a data folder. Package choice
// decides which broker that is.
//
// [Broker.Do] and [Broker.Stream] send any request. The package also has both ends of a log command that runs at a broker.
//
// The leader of a raft group runs the same command on its own folder, in a child process that [Answer] has prepared. So filters run
// beside the data, and one implementation prints local and remote results. The output travels as frames (package api), and is complete
// only if the last frame says so. The broker decides which flags a caller may set, and which queues the command may read.
//
//	broker, err := remote.At("https://ann:secret@broker:15671")
//	err = broker.Run(c, group, remote.NewCall(c, "cat", nil))
//
// [Broker.Follow] runs a goroutine for each group, and an answering command one for its heartbeat.
package remote
