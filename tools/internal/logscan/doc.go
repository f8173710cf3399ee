// Package logscan reads a data folder's log for a query, with the topology as of each record.
//
// A [Reader] works beside a running broker, with or without an index, and changes neither. For the current contents of queues in a
// long log it tries the index first: it locks a stopped broker's folder meanwhile, and asks a running broker for a copy. Damage does
// not stop a read; End reports it. A [Job] is a query with its log, and [Logs] runs it in several groups, here or at their leaders.
// The flags that name the folder or broker and the groups are here too.
// A reader that the broker runs for a user who is not an administrator hides the records of other queues: see restriction.go.
// With --backup, the same readers take their files from a continuous backup, and one that cannot be fetched ends the command: see backup.go.
// A reader can merge the cold parts of streams into the log's records, and then has goroutines that download them: see cold.go.
//
// A [Scan] reads a selection faster. It has a goroutine for each core, until the Reader begins again or is closed. [Logs.FollowRemote] has one for each group.
//
//	reader, err := logscan.Open(job)
//	defer reader.Close()
//	for reader.Begin(from); reader.Next(); {
//		use(reader.Record(), reader.Topology)
//	}
//	return reader.End()
package logscan
